// The application of restarts.py for Sarama. It changes one default, acks=1, which loses records in any leader change.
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

	"github.com/IBM/sarama"
)

func main() {
	brokers := strings.Split(os.Args[1], ",")
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	for range 2 {
		go consume(must(sarama.NewConsumerGroup(brokers, os.Args[2], config)))
	}
	go func() {
		for {
			log.Println(transact(brokers, os.Args[2]+"-transactions"))
			time.Sleep(time.Second)
		}
	}()
	producer := must(sarama.NewAsyncProducer(brokers, config))
	go report(producer)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, value, _ := strings.Cut(lines.Text(), " ")
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(value), Value: sarama.StringEncoder(value)}
	}
}

// transact commits records together with offsets, until its producer fails.
func transact(brokers []string, name string) error {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Producer.Transaction.ID = name
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer(brokers, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	for ; ; time.Sleep(time.Second) {
		if err := producer.BeginTxn(); err != nil {
			return err
		}
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: name, Value: sarama.StringEncoder("result")}); err != nil {
			return err
		}
		if err := producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{os.Args[3]: {{Offset: 1}}}, name); err != nil {
			return err
		}
		if err := producer.CommitTxn(); err != nil {
			return err
		}
		fmt.Println("committed 0")
	}
}

func report(producer sarama.AsyncProducer) {
	for {
		select {
		case message := <-producer.Successes():
			fmt.Println("sent", message.Value)
		case failure := <-producer.Errors():
			fmt.Println("failed", failure.Msg.Value, failure.Err)
		}
	}
}

// consume calls Consume again after each rebalance or error, as Sarama's documentation asks.
func consume(group sarama.ConsumerGroup) {
	for {
		if err := group.Consume(context.Background(), os.Args[3:], printer{}); err != nil {
			log.Println(err)
			time.Sleep(time.Second)
		}
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println("received", string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
