// Runs members of a share group with default settings until it is killed. Arguments: bootstrap servers, group and topic, number of members.
//
// Each record takes 10 ms, and prints the line "KEY VALUE BEGIN END MEMBER". The times are nanoseconds since 1970.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	count, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	for member := range count {
		go consume(os.Args[1], os.Args[2], member)
	}
	select {}
}

func consume(servers, name string, member int) {
	client, err := kgo.NewClient(kgo.SeedBrokers(servers), kgo.ShareGroup(name), kgo.ConsumeTopics(name))
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		fetches.EachRecord(func(record *kgo.Record) {
			begin := time.Now().UnixNano()
			time.Sleep(10 * time.Millisecond)
			fmt.Println(string(record.Key), string(record.Value), begin, time.Now().UnixNano(), member)
		})
	}
}
