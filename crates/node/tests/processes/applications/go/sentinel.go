// go-redis through Sentinel. sentinel/libraries.rs describes the arguments, and judges the writes.

package main

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

type pusher struct {
	client *redis.Client
}

func newPusher(name, password string, sentinels []string) pusher {
	// As in docs/develop/clients.md:
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		SentinelAddrs: sentinels,
		MasterName:    name,
		Username:      name,
		Password:      password,
		ReadTimeout:   2 * time.Second,
		MaxRetries:    -1,
	})

	return pusher{client}
}

func (p pusher) step(ctx context.Context, number int) error {
	return p.client.RPush(ctx, "go-redis", number).Err()
}

func (pusher) list(context.Context) error {
	return errors.New("the test reads the list itself")
}
