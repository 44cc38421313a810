// A slow group member with franz-go, for the suite lag. It prints the value of each record.
//
// Arguments: the broker, the name of the group and its topic, and `eager`, `cooperative` or `consumer`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	options := []kgo.Opt{kgo.SeedBrokers(os.Args[1]), kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[2]),
		kgo.HeartbeatInterval(200 * time.Millisecond), kgo.FetchMaxWait(200 * time.Millisecond)}
	switch os.Args[3] {
	case "eager":
		options = append(options, kgo.Balancers(kgo.StickyBalancer()))
	case "consumer":
		options = append(options, kgo.ServerSideBalancer())
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		client.PollRecords(context.Background(), 1).EachRecord(func(record *kgo.Record) {
			fmt.Println(string(record.Value))
			time.Sleep(50 * time.Millisecond)
		})
	}
}
