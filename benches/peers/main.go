// Command peers writes to Cronclave or to etcd with the clients that Go programs usually have: net/http, and etcd's own.
//
// Each of -clients has one write under way. After -warm-up it counts for -length, and then prints JSON: the refused
// writes, the microseconds of each acknowledged one, and the microseconds of CPU that it has used.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The same jobs as those of benches/writes/load.rs.
const (
	jobs    = 10_000
	bodyLen = 256
)

// A write stores a job under its name, and says whether that was acknowledged.
type write func(name, job string) (bool, error)

type seen struct {
	Refused   int     `json:"refused"`
	Micros    []int64 `json:"micros"`
	CPUMicros int64   `json:"cpu_micros"`
}

func main() {
	peer := flag.String("peer", "", "cronclave or etcd")
	addr := flag.String("addr", "", "host and port of each server, with commas; writes go to them in turns")
	clients := flag.Int("clients", 1, "writes at a time")
	warmUp := flag.Duration("warm-up", time.Second, "time before anything counts")
	length := flag.Duration("length", 5*time.Second, "time that counts")
	flag.Parse()
	connect, isKnown := map[string]func([]string, int) write{"cronclave": cronclave, "etcd": etcd}[*peer]
	if !isKnown || *addr == "" {
		log.Fatal("give -peer cronclave or -peer etcd, and -addr")
	}
	begin := time.Now().Add(*warmUp)
	result := drive(connect(strings.Split(*addr, ","), *clients), *clients, begin, begin.Add(*length))
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

func drive(store write, clients int, begin, end time.Time) seen {
	var (
		result seen
		mutex  sync.Mutex
		number atomic.Int64
		all    sync.WaitGroup
	)
	for range clients {
		all.Go(func() {
			for {
				name, body := job(number.Add(1))
				start := time.Now()
				isDone, err := store(name, body)
				now := time.Now()
				if err != nil {
					log.Fatal(err)
				}
				if now.After(end) {
					return
				}
				mutex.Lock()
				if now.After(begin) && isDone {
					result.Micros = append(result.Micros, now.Sub(start).Microseconds())
				} else if now.After(begin) {
					result.Refused++
				}
				mutex.Unlock()
			}
		})
	}
	time.Sleep(time.Until(begin))
	before := cpuMicros()
	all.Wait()
	result.CPUMicros = cpuMicros() - before
	return result
}

func job(number int64) (name, body string) {
	name = fmt.Sprintf("bench-%06d", number%jobs)
	head := fmt.Sprintf(`{"name":%q,"schedule":"0 15 3 1 1 *","owner":"team-%012d","tags":{"kind":"worker:1"},`+
		`"executor":"shell","executor_config":{"command":"/usr/local/bin/report `, name, number)
	const tail = `"}}`
	return name, head + strings.Repeat("x", bodyLen-len(head)-len(tail)) + tail
}

func cronclave(addrs []string, clients int) write {
	// By default only two connections are kept open, and each further call makes a new one.
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: time.Minute}
	var turn atomic.Uint64
	return func(_, job string) (bool, error) {
		addr := addrs[turn.Add(1)%uint64(len(addrs))]
		answer, err := client.Post("http://"+addr+"/v1/jobs", "application/json", strings.NewReader(job))
		if err != nil {
			return false, err
		}
		defer answer.Body.Close()
		_, err = io.Copy(io.Discard, answer.Body)
		return answer.StatusCode == http.StatusCreated, err
	}
}

func etcd(addrs []string, _ int) write {
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, DialTimeout: 10 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	return func(name, job string) (bool, error) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := client.Put(ctx, name, job)
		return err == nil, ctx.Err()
	}
}

func cpuMicros() int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return (usage.Utime.Nano() + usage.Stime.Nano()) / 1_000
}
