package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// session is psql or sqlite3. Each request has to print one line.
type session struct {
	name string
	in   io.Writer
	out  *bufio.Scanner
}

func startSession(cmd *exec.Cmd) (s session, err error) {
	s.name, cmd.Stderr = cmd.Args[0], os.Stderr
	if s.in, err = cmd.StdinPipe(); err != nil {
		return s, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return s, err
	}
	s.out = bufio.NewScanner(out)
	return s, cmd.Start()
}

func (s session) ask(sql string) (string, error) {
	if _, err := fmt.Fprintln(s.in, sql); err != nil {
		return "", fmt.Errorf("%s: %w", s.name, err)
	}
	if !s.out.Scan() {
		return "", fmt.Errorf("%s has ended at: %s", s.name, sql)
	}
	return s.out.Text(), nil
}

func (s session) expect(sql, want string) error {
	got, err := s.ask(sql)
	if err == nil && got != want {
		err = fmt.Errorf("damaged: %s answers %q to: %s", s.name, got, sql)
	}
	return err
}

func (s session) counter() (uint64, error) {
	text, err := s.ask("SELECT coalesce(max(n), 0) FROM ledger;")
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(text, 10, 64)
}

func (s session) commit(counter uint64) error {
	return s.expect(fmt.Sprintf("INSERT INTO ledger VALUES (%d); SELECT 'done';", counter), "done")
}

func (s session) check() error {
	return s.expect("SELECT coalesce(max(n), 0) - count(*) FROM ledger;", "0")
}

const createLedger = "CREATE TABLE IF NOT EXISTS ledger (n bigint PRIMARY KEY);"

type sqlite struct{ session }

func openSQLite() (sqlite, error) {
	s, err := startSession(exec.Command("sqlite3", "-batch", "-bail", "/files/ledger.db"))
	if err != nil {
		return sqlite{}, err
	}
	// Frequent checkpoints keep both files changing.
	return sqlite{s}, errors.Join(s.expect("PRAGMA journal_mode=WAL;", "wal"),
		s.expect(createLedger+" PRAGMA wal_autocheckpoint=50;", "50"))
}

func (s sqlite) check() error {
	return errors.Join(s.expect("PRAGMA integrity_check;", "ok"), s.session.check())
}

type postgres struct {
	session
	server *exec.Cmd
}

// postgresID is that of the image's user postgres.
const postgresID = 70

var dataDir = cmp.Or(os.Getenv("PGDATA"), "/data/pg")

func asPostgres(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "PGDATA="+dataDir, "PGHOST=/tmp", "PGUSER=postgres",
		"PGOPTIONS=-c client_min_messages=warning")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: postgresID, Gid: postgresID}}
	cmd.Stderr = os.Stderr
	return cmd
}

func psql(args ...string) *exec.Cmd {
	return asPostgres("psql", append([]string{"-XqAt", "--set=ON_ERROR_STOP=1"}, args...)...)
}

// smallSegments are the options of initdb with which damaged pages show, and segments are recycled often.
var smallSegments = []string{"--data-checksums", "--wal-segsize=1"}

// initDB creates the database, unless there is one.
func initDB(options ...string) (created bool, err error) {
	if _, err := os.Stat(filepath.Join(dataDir, "PG_VERSION")); err == nil {
		return false, nil
	}
	err = errors.Join(os.MkdirAll(dataDir, 0o755), os.Chown(dataDir, postgresID, postgresID),
		asPostgres("initdb", append([]string{"--no-sync", "--auth=trust"}, options...)...).Run())
	if err != nil {
		return false, fmt.Errorf("initdb: %w", err)
	}
	return true, nil
}

// startServer returns when PostgreSQL has recovered, with a session. Each setting is NAME=VALUE.
func startServer(settings ...string) (*postgres, error) {
	// The official image sets the owner and mode, too. But the server is not process 1 here: its last ID may now be
	// another process's.
	err := errors.Join(os.Chown(dataDir, postgresID, postgresID), os.Chmod(dataDir, 0o700),
		os.RemoveAll(filepath.Join(dataDir, "postmaster.pid")))
	if err != nil {
		return nil, err
	}
	args := []string{"-k", "/tmp", "-c", "listen_addresses=", "-c", "log_checkpoints=off", "-c", "checkpoint_warning=0"}
	for _, s := range settings {
		args = append(args, "-c", s)
	}
	p := &postgres{server: asPostgres("postgres", args...)}
	if err := p.server.Start(); err != nil {
		return nil, err
	}
	return p, p.connect()
}

// connect waits for the server, and starts a new session.
func (p *postgres) connect() (err error) {
	for deadline := time.Now().Add(time.Minute); asPostgres("pg_isready", "-q").Run() != nil; {
		if time.Now().After(deadline) {
			return errors.New("PostgreSQL does not start")
		}
		time.Sleep(100 * time.Millisecond)
	}
	p.session, err = startSession(psql())
	return err
}

// startPostgres creates the database if there is a scale and no database.
func startPostgres(scale string) (p *postgres, err error) {
	var created bool
	if scale != "" {
		if created, err = initDB(smallSegments...); err != nil {
			return nil, err
		}
	}
	if p, err = startServer("min_wal_size=8MB", "max_wal_size=64MB"); err != nil {
		return nil, err
	}
	if created {
		if err := createAccounts(scale); err != nil {
			return nil, err
		}
	}
	return p, p.expect(createLedger+" SELECT 'done';", "done")
}

func createAccounts(scale string) error {
	if err := asPostgres("pgbench", "--initialize", "--quiet", "--scale", scale).Run(); err != nil {
		return fmt.Errorf("pgbench: %w", err)
	}
	return nil
}

// load runs pgbench until the server ends.
func (*postgres) load(rate string) {
	args := []string{"--no-vacuum", "--client=2", "--time=1000000"}
	if rate != "0" {
		args = append(args, "--rate="+rate, "--latency-limit=1000")
	}
	_ = asPostgres("pgbench", args...).Run() // it reports its own error
}

// check reads each page of pgbench's tables, so their checksums count, too.
func (p *postgres) check() error {
	const balances = `SELECT count(DISTINCT total) FROM (SELECT sum(abalance) FROM pgbench_accounts
		UNION ALL SELECT sum(tbalance) FROM pgbench_tellers UNION ALL SELECT sum(bbalance) FROM pgbench_branches
		UNION ALL SELECT coalesce(sum(delta), 0) FROM pgbench_history) AS sums (total);`
	return errors.Join(p.expect(balances, "1"), p.session.check())
}

// stop is a fast shutdown, as the official image has it.
func (p *postgres) stop() error {
	return errors.Join(p.server.Process.Signal(syscall.SIGINT), p.server.Wait())
}
