package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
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

func asPostgres(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "PGDATA=/data/pg", "PGHOST=/tmp", "PGUSER=postgres")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: postgresID, Gid: postgresID}}
	cmd.Stderr = os.Stderr
	return cmd
}

// startPostgres creates the database if there is a scale and no database.
func startPostgres(scale string) (p *postgres, err error) {
	_, missing := os.Stat("/data/pg")
	create := missing != nil && scale != ""
	if create {
		err = errors.Join(os.Chown("/data", postgresID, postgresID),
			asPostgres("initdb", "--data-checksums", "--wal-segsize=1", "--no-sync", "--auth=trust").Run())
		if err != nil {
			return nil, fmt.Errorf("initdb: %w", err)
		}
	}
	// The server is not process 1 here, as it is in the official image: its last ID may now be another process's.
	if err := os.RemoveAll("/data/pg/postmaster.pid"); err != nil {
		return nil, err
	}
	p = &postgres{server: asPostgres("postgres", "-k", "/tmp", "-c", "listen_addresses=", "-c", "min_wal_size=8MB",
		"-c", "max_wal_size=64MB", "-c", "log_checkpoints=off", "-c", "checkpoint_warning=0")}
	if err := p.server.Start(); err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(time.Minute); asPostgres("pg_isready", "-q").Run() != nil; {
		if time.Now().After(deadline) {
			return nil, errors.New("PostgreSQL does not start")
		}
		time.Sleep(50 * time.Millisecond)
	}
	if create {
		if err := asPostgres("pgbench", "--initialize", "--quiet", "--scale", scale).Run(); err != nil {
			return nil, fmt.Errorf("pgbench: %w", err)
		}
	}
	if p.session, err = startSession(asPostgres("psql", "-XqAt", "--set=ON_ERROR_STOP=1")); err != nil {
		return nil, err
	}
	return p, p.expect("SET client_min_messages = warning; "+createLedger+" SELECT 'done';", "done")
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
