// go-redis and rueidis through Sentinel. sentinel/libraries.rs describes the arguments, and judges the writes.

package main

import (
	"context"
	"errors"
	"log"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// unlisted is part of a scenario whose list the test reads.
type unlisted struct{}

type pusher struct {
	unlisted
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

	return pusher{client: client}
}

func (p pusher) step(ctx context.Context, number int) error {
	return p.client.RPush(ctx, "go-redis", number).Err()
}

func (unlisted) list(context.Context) error {
	return errors.New("the test reads the list itself")
}

type rueidisPusher struct {
	unlisted
	client rueidis.Client
}

func newRueidisPusher(name, password string, sentinels []string) rueidisPusher {
	// As in docs/develop/clients.md:
	dialer := net.Dialer{Timeout: time.Second, KeepAlive: time.Second}
	options := rueidis.ClientOption{
		InitAddress: sentinels, Username: name, Password: password, Dialer: dialer, ConnWriteTimeout: 2 * time.Second,
		Sentinel: rueidis.SentinelOption{MasterSet: name, Dialer: dialer}, DisableCache: name == "default"}

	if os.Getenv("READS_REPLICA") != "" {
		options.SendToReplicas = func(command rueidis.Completed) bool { return command.IsReadOnly() }
	}
	client, err := rueidis.NewClient(options)
	if err != nil {
		log.Fatal(err)
	}
	return rueidisPusher{client: client}
}

func (p rueidisPusher) step(ctx context.Context, number int) error {
	length, err := p.client.Do(ctx, p.client.B().Rpush().Key("rueidis").Element(strconv.Itoa(number)).Build()).AsInt64()
	if err != nil {
		return err
	}
	read, err := p.client.Do(ctx, p.client.B().Llen().Key("rueidis").Build()).AsInt64()
	if err == nil && read < length {
		log.Fatal("the read is stale")
	}
	return err
}
