// The workloads of `bench compare --only locks`, with the mutex of etcd's own client.
//
// Arguments: the endpoints, the number of rounds, the number of contenders, and their time in milliseconds.
// Prints the median seconds for a free lock and for a handover, and the grants a second.
package main

import (
	"context"
	"fmt"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

// Time for a release to settle, or for a waiter to queue.
const pause = 20 * time.Millisecond

var background = context.Background()

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func number(position int) int {
	value, err := strconv.Atoi(os.Args[position])
	check(err)
	return value
}

// Each contender has its own connections and lease. The first request waits for a leader.
func contender() *concurrency.Mutex {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")})
	check(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	check(err)
	return concurrency.NewMutex(session, "/job")
}

func median(rounds int, measure func() time.Duration) float64 {
	times := make([]float64, rounds)
	for round := range times {
		time.Sleep(pause)
		times[round] = measure().Seconds()
	}
	sort.Float64s(times)
	return times[rounds/2]
}

func main() {
	time.AfterFunc(2*time.Minute, func() { check(context.DeadlineExceeded) })
	rounds, duration := number(2), time.Duration(number(4))*time.Millisecond
	mutexes := make([]*concurrency.Mutex, number(3))
	for index := range mutexes {
		mutexes[index] = contender()
	}
	holder, waiter := mutexes[0], mutexes[1]

	free := median(rounds, func() time.Duration {
		start := time.Now()
		check(holder.Lock(background))
		elapsed := time.Since(start)
		check(holder.Unlock(background))
		return elapsed
	})

	handover := median(rounds, func() time.Duration {
		check(holder.Lock(background))
		granted := make(chan time.Time)
		go func() {
			check(waiter.Lock(background))
			at := time.Now()
			check(waiter.Unlock(background))
			granted <- at
		}()
		time.Sleep(pause)
		released := time.Now()
		check(holder.Unlock(background))
		return (<-granted).Sub(released)
	})

	var grants int64
	var running sync.WaitGroup
	start := time.Now()
	for _, mutex := range mutexes {
		running.Add(1)
		go func(mutex *concurrency.Mutex) {
			defer running.Done()
			for time.Since(start) < duration {
				check(mutex.Lock(background))
				atomic.AddInt64(&grants, 1)
				check(mutex.Unlock(background))
			}
		}(mutex)
	}
	running.Wait()
	fmt.Println(free, handover, float64(grants)/time.Since(start).Seconds())
}
