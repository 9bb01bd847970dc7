package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/redis/rueidis"
)

// watchCache reads through the cache of rueidis, with default settings. events.rs describes the output, and judges it.
func watchCache(ctx context.Context, url string, keys []string) {
	client, err := rueidis.NewClient(rueidis.MustParseURL(url))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	for range time.Tick(10 * time.Millisecond) {
		var hits []string
		for _, key := range keys {
			// An entry outlives the test, unless it is invalidated.
			reply := client.DoCache(ctx, client.B().Get().Key(key).Cache(), time.Hour)
			value, err := reply.ToString()
			if rueidis.IsRedisNil(err) {
				value = "nothing"
			} else if err != nil {
				log.Println(err)
			}
			if reply.IsCacheHit() {
				hits = append(hits, value)
			}
		}
		if len(hits) == len(keys) && len(slices.Compact(hits)) == 1 {
			fmt.Println("cached", hits[0])
		}
	}
}
