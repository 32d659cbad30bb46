// The franz-go producer of tests/trouble, with the default settings. Its applications.py describes the input and the output.
//
//	go run ./numbered BROKERS
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, key, _ := strings.Cut(lines.Text(), " ")
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(key)}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				fmt.Println("failed", topic, key, err)
			} else {
				fmt.Println("sent", topic, key)
			}
		})
	}
}
