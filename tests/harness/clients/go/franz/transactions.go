package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"yeoul.io/tests/clients/lines"
)

// transact executes a step of a transactional producer. A session adds the offsets of its polled records when it commits.
func (c *client) transact(ctx context.Context, producer, step string, words []string) error {
	session := c.sessions[producer]
	switch step {
	case "init":
		return c.initSession(ctx, producer, words[0])
	case "begin":
		return session.Begin()
	case "send":
		record := &kgo.Record{Topic: words[0], Partition: int32(lines.Number(words[1])), Value: []byte(words[2])}
		return session.ProduceSync(ctx, record).FirstErr()
	case "consume":
		session.Client().AddConsumeTopics(words[0])
		return session.PollRecords(ctx, 1).Err()
	case "commit", "abort":
		committed, err := session.End(ctx, step == "commit")
		if err == nil && step == "commit" && !committed {
			return errors.New("the session aborted the transaction")
		}
		return err
	case "close":
		session.Close()
		return nil
	}
	return fmt.Errorf("unknown step %s", step)
}

func (c *client) initSession(ctx context.Context, producer, id string) error {
	session, err := kgo.NewGroupTransactSession(
		c.options(kgo.TransactionalID(id), kgo.ConsumerGroup(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	c.sessions[producer] = session
	_, _, err = session.Client().ProducerID(ctx)
	return err
}
