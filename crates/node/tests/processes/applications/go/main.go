// go-redis. The arguments are "plain" or "cluster", and the addresses that it knows. With the variable CA_FILE it connects with
// TLS, as the user "shop" with the password in SHOP_PASSWORD. With "collections" before these arguments it does what
// collections.go says, with "sentinel" or "rueidis" what sentinel.go says, with "cache" what cache.go says, else it writes strings.
//
// It repeats what an application does while the test kills and freezes servers. After the input line "list" it checks that all
// confirmed writes are there, and after any other line it ends.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const listAttempts = 10

type scenario interface {
	// step may fail, but must not get a wrong answer.
	step(ctx context.Context, number int) error
	// list may fail, but must not miss a confirmed write.
	list(ctx context.Context) error
}

type application struct {
	client redis.UniversalClient
	// The beginning of the keys of this process.
	prefix  string
	written []string
	counted int64
}

func connect(mode string, seeds []string) redis.UniversalClient {
	// As in docs/develop/other-clients.md:
	options := &redis.UniversalOptions{
		Addrs:       seeds,
		DialTimeout: 500 * time.Millisecond,
		ReadTimeout: 500 * time.Millisecond,
	}

	if caFile := os.Getenv("CA_FILE"); caFile != "" {
		secure(options, caFile, os.Getenv("SHOP_PASSWORD"))
	}
	if mode == "plain" {
		return redis.NewClient(options.Simple())
	}
	// As in docs/develop/other-clients.md:
	cluster := options.Cluster()
	cluster.MaxRedirects = 2
	cluster.ClusterStateReloadInterval = 500 * time.Millisecond
	client := redis.NewClusterClient(cluster)

	return client
}

func secure(options *redis.UniversalOptions, caFile, password string) {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		log.Fatal(err)
	}
	// As in docs/develop/other-clients.md:
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	options.TLSConfig = &tls.Config{RootCAs: roots}
	options.Username, options.Password = "shop", password
	options.DialTimeout = 2 * time.Second // includes the handshake
}

func main() {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
	}()
	ctx, mode := context.Background(), os.Args[1]
	if mode == "sentinel" {
		run(ctx, newPusher(os.Args[2], os.Getenv("SHOP_PASSWORD"), os.Args[3:]), lines, 30*time.Millisecond)
		return
	}
	if mode == "rueidis" {
		run(ctx, newRueidisPusher(os.Args[2], os.Getenv("SHOP_PASSWORD"), os.Args[3:]), lines, 30*time.Millisecond)
		return
	}
	if mode == "cache" {
		watchCache(ctx, os.Args[2], os.Args[3:])
		return
	}
	if mode == "collections" {
		run(ctx, newCollections(ctx, os.Args[2], os.Args[3:]), lines, 100*time.Millisecond)
		return
	}
	run(ctx, &application{client: connect(mode, os.Args[2:]), prefix: "go-redis-" + mode + ":"}, lines, 30*time.Millisecond)
}

// run expects errors, but no wrong answers. It prints "worked" and the number after each success, and in the end the longest time
// without one, in ms, then the number of steps and of errors.
func run(ctx context.Context, a scenario, lines <-chan string, pause time.Duration) {
	last, longest, steps, failed := time.Now(), time.Duration(0), 0, 0
	for {
		select {
		case line := <-lines:
			longest = max(longest, time.Since(last))
			if line != "list" {
				fmt.Println("done", longest.Milliseconds(), steps, failed)
				return
			}
			// The timeouts are short for a busy machine.
			for attempt := 1; ; attempt++ {
				err := a.list(ctx)
				if err == nil {
					break
				}
				if attempt == listAttempts {
					log.Fatal(err)
				}
			}
		case <-time.After(pause):
			steps++
			if err := a.step(ctx, steps); err != nil {
				failed++
				log.Println(err)
				continue
			}
			if steps-failed == 1 {
				// The first step connects.
				fmt.Println("ready")
			} else {
				longest = max(longest, time.Since(last))
			}
			fmt.Println("worked", steps)
		}
		last = time.Now()
	}
}

// step writes a numbered value, reads it, and counts.
func (a *application) step(ctx context.Context, number int) error {
	key := fmt.Sprint(a.prefix, number)
	if err := a.client.Set(ctx, key, key, 0).Err(); err != nil {
		return err
	}
	a.written = append(a.written, key)
	value, err := a.client.Get(ctx, key).Result()
	if err != nil && err != redis.Nil {
		return err
	}
	if value != key {
		log.Fatalf("%s has the value %q", key, value)
	}
	count, err := a.client.Incr(ctx, a.prefix+"count").Result()
	if err != nil {
		return err
	}
	if count <= a.counted {
		log.Fatalf("%d after %d", count, a.counted)
	}
	a.counted = count
	return nil
}

// list may fail, but must not leave out a key. It is for the cluster client.
func (a *application) list(ctx context.Context) error {
	var listed, scanned sync.Map
	pattern := a.prefix + "*"
	err := a.client.(*redis.ClusterClient).ForEachMaster(ctx, func(ctx context.Context, server *redis.Client) error {
		keys, err := server.Keys(ctx, pattern).Result()
		if err != nil {
			return err
		}
		for _, key := range keys {
			listed.Store(key, true)
		}
		scan := server.Scan(ctx, 0, pattern, 100).Iterator()
		for scan.Next(ctx) {
			scanned.Store(scan.Val(), true)
		}
		return scan.Err()
	})
	if err != nil {
		return err
	}
	for _, key := range a.written {
		for _, found := range []*sync.Map{&listed, &scanned} {
			if _, ok := found.Load(key); !ok {
				log.Fatalf("%s is not listed", key)
			}
		}
	}
	fmt.Println("listed", len(a.written))
	return nil
}
