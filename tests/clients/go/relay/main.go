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
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	for range 2 {
		go consume(connect(kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3:]...)))
	}
	go func() {
		for {
			log.Println(transact(os.Args[2] + "-transactions"))
			time.Sleep(time.Second)
		}
	}()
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

// transact commits the offsets of what it has consumed, until its session fails.
func transact(name string) error {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(os.Args[3]))
	if err != nil {
		return err
	}
	defer session.Close()
	for ctx := context.Background(); ; time.Sleep(time.Second) {
		session.PollFetches(ctx)
		if err := session.Begin(); err != nil {
			return err
		}
		err := session.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte("result")}).FirstErr()
		if committed, err := session.End(ctx, err == nil); err != nil {
			return err
		} else if committed {
			fmt.Println("committed 0")
		}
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
