// The franz-go side of tests/links/run.sh.
//
//	links load BROKERS TOPIC                    writes unique values with each codec until SIGTERM, and aborts every third transaction
//	links commit|open BROKERS TOPIC KEY         writes one record in a transaction; the next call aborts an open one
//	links consume BROKERS TOPIC GROUP           prints the committed values until SIGTERM
//	links elect BROKERS TOPIC EPOCH             swaps the leader of partition 0 between brokers 1 and 2 until it has this epoch
//	links epochs BROKERS TOPIC GROUP            prints the epochs of partition 0's leader, and of the group's offset there
//	links batches SEGMENT…                      prints the batch headers in Kafka's files
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var background = context.Background()

func main() {
	if os.Args[1] == "batches" {
		batches(os.Args[2:])
		return
	}
	topic, last := os.Args[3], os.Args[len(os.Args)-1]
	running, cancel := signal.NotifyContext(background, syscall.SIGTERM)
	defer cancel()
	switch os.Args[1] {
	case "load":
		load(running, topic)
	case "commit", "open":
		client := connect(kgo.TransactionalID(topic))
		write(client, kgo.KeyStringRecord(last, os.Args[1]))
		if os.Args[1] == "commit" {
			check(client.EndTransaction(background, kgo.TryCommit))
		}
	case "consume":
		consume(running, topic, last)
	case "elect":
		elect(running, topic, int32(must(strconv.Atoi(last))))
	case "epochs":
		admin := kadm.NewClient(connect())
		fmt.Println(partition(admin, topic).LeaderEpoch, must(admin.FetchOffsets(running, last))[topic][0].LeaderEpoch)
	default:
		log.Fatalf("no such command: %s", os.Args[1])
	}
}

func load(running context.Context, topic string) {
	var clients []*kgo.Client
	for index, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		clients = append(clients, connect(kgo.TransactionalID(fmt.Sprint(topic, index)), kgo.ProducerBatchCompression(codec)))
	}
	for round := 0; running.Err() == nil; round++ {
		client, header := clients[round%len(clients)], []kgo.RecordHeader{{Key: "round", Value: fmt.Append(nil, round)}}
		var records []*kgo.Record
		for index := range 60 {
			value := fmt.Appendf(nil, "order-%d-%d-%d", os.Getpid(), round, index)
			records = append(records, &kgo.Record{Key: fmt.Append(nil, index), Value: value, Headers: header})
		}
		write(client, records...)
		check(client.EndTransaction(background, round%3 != 2))
		fmt.Println("round", round)
		time.Sleep(100 * time.Millisecond)
	}
}

func write(client *kgo.Client, records ...*kgo.Record) {
	check(client.BeginTransaction())
	check(client.ProduceSync(background, records...).FirstErr())
}

func consume(running context.Context, topic, group string) {
	client := connect(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		if running.Err() == nil {
			check(fetches.Err())
		}
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
	check(client.CommitUncommittedOffsets(background))
}

func elect(running context.Context, topic string, epoch int32) {
	admin := kadm.NewClient(connect())
	for now := partition(admin, topic); now.LeaderEpoch < epoch; now = partition(admin, topic) {
		must(admin.AlterPartitionAssignments(running, kadm.AlterPartitionAssignmentsReq{topic: {0: {3 - now.Leader, now.Leader}}}))
		must(admin.ElectLeaders(running, kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}}))
		time.Sleep(200 * time.Millisecond)
	}
}

func partition(admin *kadm.Client, topic string) kadm.PartitionDetail {
	return must(admin.Metadata(background, topic)).Topics[topic].Partitions[0]
}

func batches(files []string) {
	for _, file := range files {
		for rest := must(os.ReadFile(file)); len(rest) >= 61; {
			number := binary.BigEndian.Uint32
			fmt.Printf("offset=%d records=%d codec=%d marker=%t\n", number(rest[4:]), number(rest[57:]), rest[22]&7, rest[22]&32 != 0)
			rest = rest[min(len(rest), 12+int(number(rest[8:]))):]
		}
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[2], ",")...), kgo.DefaultProduceTopic(os.Args[3]),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.TransactionTimeout(15*time.Minute))...))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
