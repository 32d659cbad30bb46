// The producer of tests/schemas/test_validation.py for franz-go, with the default settings.
//
//	go run ./rejected BROKER TOPIC idempotent|transactional ROUND…
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, topic, isTransactional := context.Background(), os.Args[2], os.Args[3] == "transactional"
	options := []kgo.Opt{kgo.SeedBrokers(os.Args[1]), kgo.DefaultProduceTopic(topic)}
	if isTransactional {
		options = append(options, kgo.TransactionalID(topic))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	for _, round := range os.Args[4:] {
		if isTransactional {
			check(client.BeginTransaction())
		}
		var failure error
		for _, text := range strings.Split(round, ",") {
			value, err := hex.DecodeString(text)
			check(err)
			if failure == nil {
				failure = client.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr()
			}
		}
		if isTransactional {
			check(client.EndTransaction(ctx, failure == nil))
		}
		if failure == nil {
			fmt.Println("ok")
		} else {
			fmt.Println(failure)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
