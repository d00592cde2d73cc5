// Command ledger is a service that checks that its volumes are crash-consistent. It runs in the image
// meshswarm-example/databases:1, and keeps one counter in three stores: a memory-mapped file and SQLite in WAL mode,
// both in /files, and PostgreSQL in /data. pgbench and a loop over the mapped file keep writing between requests.
//
//	ledger serve SCALE RATE   serves port 8080; pgbench has that scale and rate (0: no limit)
//	ledger check              recovers the stores, checks them, and prints the counter
//
// POST /commit raises the counter, and returns it with the ID of this process. GET /check checks the stores.
// GET /transactions returns the number of PostgreSQL's transactions so far.
//
// Replicated WAL makes PostgreSQL newer than the other stores, so these two commands use it alone, in PGDATA:
//
//	ledger alone accounts|text   serves port 8080 under one of two workloads; the type alone lists the requests
//	ledger recover               recovers a database with accounts, checks it, and prints its ledger
package main

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// store keeps the counter.
type store interface {
	counter() (uint64, error)
	// commit returns when the counter would survive the end of the process.
	commit(counter uint64) error
	check() error
}

// ledger commits to its stores in turn, so none is ahead of an earlier one, and the last at most one behind the first.
type ledger struct {
	mu      sync.Mutex
	stores  []store
	counter uint64
}

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "serve":
		err = serve(args[1], args[2])
	case len(args) == 1 && args[0] == "check":
		err = check()
	case len(args) == 2 && args[0] == "alone" && args[1] == "accounts":
		err = serveAlone(accounts)
	case len(args) == 2 && args[0] == "alone" && args[1] == "text":
		err = serveAlone(text)
	case len(args) == 1 && args[0] == "recover":
		err = recoverAlone()
	default:
		err = errors.New("usage: ledger serve SCALE RATE | check | alone accounts | alone text | recover")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func check() error {
	l, _, _, err := open("")
	if err != nil {
		return err
	}
	if err := l.check(); err != nil {
		return err
	}
	fmt.Println("counter", l.counter)
	return nil
}

func serve(scale, rate string) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	l, ring, db, err := open(scale)
	if err != nil {
		return err
	}
	go ring.turn()
	go db.load(rate)
	process, found := rand.Text(), l.counter
	http.HandleFunc("POST /commit", func(w http.ResponseWriter, _ *http.Request) {
		counter, err := l.commit()
		if err != nil {
			log.Fatal(err) // the stores may differ now
		}
		answer := map[string]any{"Process": process, "Node": os.Getenv("NODE"), "Found": found, "Counter": counter}
		_ = json.NewEncoder(w).Encode(answer) // the client may be gone
	})
	http.HandleFunc("GET /check", func(w http.ResponseWriter, _ *http.Request) {
		if err := l.check(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("GET /transactions", func(w http.ResponseWriter, _ *http.Request) {
		l.mu.Lock()
		defer l.mu.Unlock()
		count, err := db.ask("SELECT txid_snapshot_xmax(txid_current_snapshot());")
		if err != nil {
			log.Fatal(err)
		}
		fmt.Fprint(w, count)
	})
	go listen()
	<-signals
	l.mu.Lock()
	return db.stop()
}

func listen() {
	log.Fatal((&http.Server{Addr: ":8080", ReadHeaderTimeout: time.Minute}).ListenAndServe())
}

// open recovers the stores. With a scale it creates them in empty volumes.
func open(scale string) (*ledger, *ring, *postgres, error) {
	db, err := startPostgres(scale)
	if err != nil {
		return nil, nil, nil, err
	}
	lite, err := openSQLite()
	if err != nil {
		return nil, nil, nil, err
	}
	r, err := openRing()
	if err != nil {
		return nil, nil, nil, err
	}
	l := &ledger{stores: []store{r, lite, db}}
	return l, r, db, l.recover()
}

// recover completes the commit that was under way.
func (l *ledger) recover() (err error) {
	var found [3]uint64
	for i, s := range l.stores {
		if found[i], err = s.counter(); err != nil {
			return err
		}
	}
	if found[0] < found[1] || found[1] < found[2] || found[0] > found[2]+1 {
		return fmt.Errorf("damaged: the counters of mapped file, SQLite and PostgreSQL are %v", found)
	}
	l.counter = found[0]
	for i, s := range l.stores {
		if found[i] < l.counter {
			err = errors.Join(err, s.commit(l.counter))
		}
	}
	return err
}

func (l *ledger) commit() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counter++
	for _, s := range l.stores {
		if err := s.commit(l.counter); err != nil {
			return 0, err
		}
	}
	return l.counter, nil
}

func (l *ledger) check() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.stores {
		err = errors.Join(err, s.check())
	}
	return err
}
