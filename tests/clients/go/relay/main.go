// The application of restarts.py for franz-go, with the default settings.
//
//	go run ./relay BROKERS GROUP TOPIC…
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
	for range 2 {
		go consume(connect(kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3:]...)))
	}
	producer := connect()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, value, _ := strings.Cut(lines.Text(), " ")
		record := &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}
		producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				fmt.Println("failed", value, err)
			} else {
				fmt.Println("sent", value)
			}
		})
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func consume(client *kgo.Client) {
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, partition int32, err error) { log.Println(topic, partition, err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("received", string(record.Value)) })
	}
}
