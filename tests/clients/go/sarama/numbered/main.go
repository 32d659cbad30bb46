// The Sarama producer of tests/trouble, with acks=all. Its applications.py describes the input and the output.
//
//	go run ./numbered BROKERS
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/IBM/sarama"
)

func main() {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	producer, err := sarama.NewAsyncProducer(strings.Split(os.Args[1], ","), config)
	if err != nil {
		log.Fatal(err)
	}
	go report(producer)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		topic, key, _ := strings.Cut(lines.Text(), " ")
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(key)}
	}
}

func report(producer sarama.AsyncProducer) {
	for {
		select {
		case message := <-producer.Successes():
			fmt.Println("sent", message.Topic, message.Key)
		case failure := <-producer.Errors():
			fmt.Println("failed", failure.Msg.Topic, failure.Msg.Key, failure.Err)
		}
	}
}
