package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// How often go-redis may have sent a push or a pop again without telling, because its connection broke.
const repeated = 2

// collections uses a hash, a set, a sorted set, a queue and a channel, with the default settings of go-redis.
type collections struct {
	client redis.UniversalClient
	// The beginning of the keys of this process, and its channel.
	name                   string
	messages               <-chan *redis.Message
	stored, pushed, popped []string
	failedPops             int
}

func newCollections(ctx context.Context, mode string, seeds []string) *collections {
	c := &collections{name: "go-redis-" + mode}
	if mode == "plain" {
		c.client = redis.NewClient(&redis.Options{Addr: seeds[0]})
	} else {
		c.client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds})
	}
	c.messages = c.client.Subscribe(ctx, c.name).Channel()
	return c
}

func (c *collections) step(ctx context.Context, number int) error {
	item, score := fmt.Sprint("item ", number), float64(number)+0.5
	var value *redis.StringCmd
	var scored *redis.FloatCmd
	_, err := c.client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
		pipe.HSet(ctx, c.name+":hash", item, item)
		pipe.SAdd(ctx, c.name+":set", item)
		pipe.ZAdd(ctx, c.name+":sorted", redis.Z{Score: score, Member: item})
		value, scored = pipe.HGet(ctx, c.name+":hash", item), pipe.ZScore(ctx, c.name+":sorted", item)
		return nil
	})
	if err != nil && err != redis.Nil {
		return err
	}
	if value.Val() != item || scored.Val() != score {
		log.Fatalf("%s: %v, %v", item, value, scored)
	}
	c.stored = append(c.stored, item)

	if err := c.client.RPush(ctx, c.name+":queue", item).Err(); err != nil {
		return err
	}
	c.pushed = append(c.pushed, item)
	keyAndElement, err := c.client.BLPop(ctx, time.Second, c.name+":queue").Result()
	if err == nil {
		c.popped = append(c.popped, keyAndElement[1])
	} else if err != redis.Nil {
		c.failedPops++
		return err
	}

	if err := c.client.Publish(ctx, c.name, item).Err(); err != nil {
		return err
	}
	return c.await(item)
}

// await fails if the message is lost, as it is while the subscriber has no connection.
func (c *collections) await(message string) error {
	for {
		select {
		case received := <-c.messages:
			if received.Payload == message {
				return nil
			}
		case <-time.After(time.Second):
			return fmt.Errorf("the message %s has not arrived", message)
		}
	}
}

func (c *collections) list(ctx context.Context) error {
	pipe := c.client.Pipeline()
	hash, set := pipe.HGetAll(ctx, c.name+":hash"), pipe.SMembers(ctx, c.name+":set")
	sorted, queue := pipe.ZRangeWithScores(ctx, c.name+":sorted", 0, -1), pipe.LRange(ctx, c.name+":queue", 0, -1)
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	lastRank := -1
	for _, item := range c.stored {
		rank := slices.IndexFunc(sorted.Val(), func(z redis.Z) bool { return z.Member == item })
		if hash.Val()[item] != item || !slices.Contains(set.Val(), item) || rank <= lastRank {
			log.Fatalf("%s is missing or out of order:\n%v\n%v\n%v", item, hash, set, sorted)
		}
		lastRank = rank
	}
	times := map[string]int{}
	for _, item := range slices.Concat(c.popped, queue.Val()) {
		times[item]++
	}
	notOnce := slices.DeleteFunc(slices.Clone(c.pushed), func(item string) bool { return times[item] == 1 })
	if len(notOnce) > c.failedPops+repeated {
		log.Fatalf("lost in the queue, or popped twice: %v", notOnce)
	}
	fmt.Println("listed", len(c.stored))
	return nil
}
