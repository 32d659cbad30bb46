// franz-go logs in with each mechanism, and prints the topics that it sees.
//
//	logins HOST:PORT USER PASSWORD TOKEN
//
// SSL_CERT_FILE names the authority.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	broker, user, password, token := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	for _, mechanism := range []sasl.Mechanism{
		plain.Auth{User: user, Pass: password}.AsMechanism(),
		scram.Auth{User: user, Pass: password}.AsSha256Mechanism(),
		scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		oauth.Auth{Token: token}.AsMechanism(),
	} {
		client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DialTLS(), kgo.SASL(mechanism))
		if err != nil {
			log.Fatal(err)
		}
		topics, err := kadm.NewClient(client).ListTopics(context.Background())
		if err != nil {
			log.Fatalf("%s: %v", mechanism.Name(), err)
		}
		fmt.Printf("franz-go %s: %s\n", mechanism.Name(), strings.Join(topics.Names(), " "))
		client.Close()
	}
}
