package main

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
)

// alone is the service with PostgreSQL as its only store. Each row of its ledger names its writer, which changes with
// each start of PostgreSQL, so that the rows of two histories can be told apart. It answers these requests:
//
//	POST /commit    adds a row, as in the service with three stores
//	POST /ledger    returns the rows as JSON: each writer with its last row, in order, and at the end the present one
//	POST /check     checks the ledger and the workload's tables, and runs pg_amcheck
//	POST /sql       runs the statements in the body, and returns their output
//	POST /start     starts the statements in the body, which a fault may break off
//	POST /restart   ends PostgreSQL in the way that the body names, and returns when it has recovered
type alone struct {
	workload workload

	mu             sync.Mutex
	db             *postgres
	writer         string
	found, counter uint64
}

const createTables = "CREATE TABLE ledger (n bigint PRIMARY KEY, writer text NOT NULL); CREATE EXTENSION amcheck;"

func serveAlone(w workload) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	created, err := initDB(w.initdb...)
	if err != nil {
		return err
	}
	a := &alone{workload: w}
	if a.db, err = startServer(w.settings...); err != nil {
		return err
	}
	if created {
		if err := errors.Join(w.create(), psql("--command", createTables).Run()); err != nil {
			return err
		}
	}
	if err := a.begin(); err != nil {
		return err
	}
	for path, answer := range map[string]func(body string) (string, error){
		"/commit": a.commit, "/ledger": a.rows, "/check": a.check, "/restart": a.restart,
		"/sql": runSQL, "/start": startSQL,
	} {
		http.Handle("POST "+path, handler(answer))
	}
	go listen()
	<-signals
	a.mu.Lock()
	return a.db.stop()
}

type handler func(body string) (string, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client is gone
	}
	answer, err := h(string(body))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprint(w, answer)
}

func recoverAlone() (err error) {
	a := &alone{workload: accounts}
	if a.db, err = startServer(accounts.settings...); err != nil {
		return err
	}
	if _, err := a.check(""); err != nil {
		return err
	}
	rows, err := a.rows("")
	fmt.Println("ledger", rows)
	return err
}

// begin starts a new writer, and the workload.
func (a *alone) begin() (err error) {
	if a.found, err = a.db.counter(); err != nil {
		return err
	}
	a.writer, a.counter = rand.Text()[:8], a.found
	go a.workload.run(a.db)
	return nil
}

func (a *alone) commit(string) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.counter++
	insert := fmt.Sprintf("INSERT INTO ledger VALUES (%d, '%s'); SELECT 'done';", a.counter, a.writer)
	if err := a.db.expect(insert, "done"); err != nil {
		log.Fatal(err) // the row may or may not be there
	}
	answer, err := json.Marshal(map[string]any{
		"Process": a.writer, "Node": os.Getenv("NODE"), "Found": a.found, "Counter": a.counter,
	})
	return string(answer), err
}

func (a *alone) rows(string) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.db.ask(fmt.Sprintf(`SELECT jsonb_agg(runs ORDER BY last, writer = '%[1]s') FROM (
		SELECT writer, max(n) AS last FROM ledger WHERE writer <> '%[1]s' GROUP BY writer
		UNION ALL SELECT '%[1]s', coalesce(max(n), 0) FROM ledger) AS runs;`, a.writer))
}

func (a *alone) check(string) (string, error) {
	if out, err := combined(asPostgres("pg_amcheck", "--heapallindexed", "postgres")); err != nil {
		return "", fmt.Errorf("damaged: pg_amcheck: %w: %s", err, out)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	const interleaved = `SELECT count(*) FROM (
		SELECT FROM ledger GROUP BY writer HAVING max(n) - min(n) + 1 <> count(*)) AS writers;`
	return "", errors.Join(a.workload.check(a.db), a.db.expect(interleaved, "0"))
}

// restart exits if PostgreSQL does not come back, because the service is of no use then.
func (a *alone) restart(how string) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var err error
	switch how {
	case "fast":
		err = a.restartServer(syscall.SIGINT)
	case "immediate":
		err = a.restartServer(syscall.SIGQUIT)
	case "backend":
		err = a.killBackend()
	case "task":
		err = errors.New("the task ends on request, which kills PostgreSQL")
	default:
		return "", fmt.Errorf("%q is none of fast, immediate, backend and task", how)
	}
	if err == nil {
		err = a.begin()
	}
	if err != nil {
		log.Fatal(err)
	}
	return "", nil
}

func (a *alone) restartServer(with syscall.Signal) (err error) {
	if err := errors.Join(a.db.server.Process.Signal(with), a.db.server.Wait()); err != nil {
		return err
	}
	a.db, err = startServer(a.workload.settings...)
	return err
}

// killBackend does what the kernel does without memory. The server then recovers from its WAL without a new start.
func (a *alone) killBackend() error {
	victim, err := startSession(psql())
	if err != nil {
		return err
	}
	answer, err := victim.ask("SELECT pg_backend_pid();")
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(answer)
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	// The server ends all sessions when it has noticed.
	if _, err := a.db.ask("SELECT pg_sleep(60);"); err == nil {
		return errors.New("PostgreSQL has not noticed the end of a backend")
	}
	return a.db.connect()
}
