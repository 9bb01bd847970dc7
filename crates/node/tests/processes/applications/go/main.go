// go-redis. The arguments are "plain" or "cluster", and the addresses that it knows. With the variable CA_FILE it connects with
// TLS, as the user "shop" with the password in SHOP_PASSWORD.
//
// It repeats what an application does while the test kills and freezes servers. After the input line "list" it checks that all
// keys are listed, and after any other line it ends.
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

type application struct {
	client redis.UniversalClient
	// The beginning of the keys of this process.
	prefix  string
	written []string
	counted int64
}

func connect(mode string, seeds []string) redis.UniversalClient {
	// As in docs/clients.md:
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
	// As in docs/clients.md:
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
	// As in docs/clients.md:
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	options.TLSConfig = &tls.Config{RootCAs: roots}
	options.Username, options.Password = "shop", password
	options.DialTimeout = 2 * time.Second // includes the handshake
}

func main() {
	mode := os.Args[1]
	client := connect(mode, os.Args[2:])
	defer client.Close()
	lines := make(chan string)
	go func() {
		defer close(lines)
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
	}()
	(&application{client: client, prefix: "go-redis-" + mode + ":"}).run(context.Background(), lines)
}

// run expects errors, but no wrong answers. It prints the longest time without a success, in ms, then the number of steps and of
// errors.
func (a *application) run(ctx context.Context, lines <-chan string) {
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
		case <-time.After(30 * time.Millisecond):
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
