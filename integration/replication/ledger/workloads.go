package main

import (
	"bytes"
	"fmt"
	"log"
	"math/rand/v2"
	"os/exec"
	"strings"
)

// workload is what PostgreSQL does besides keeping the ledger.
type workload struct {
	// initdb are the options of that program, and settings those of the server.
	initdb, settings []string
	create           func() error
	// run returns when the server ends.
	run   func(*postgres)
	check func(*postgres) error
}

// accounts is pgbench's own workload, with so little room for WAL that each burst of writes recycles segments.
var accounts = workload{
	initdb:   smallSegments,
	settings: []string{"min_wal_size=4MB", "max_wal_size=8MB"},
	create:   func() error { return createAccounts("1") },
	run:      func(p *postgres) { p.load("10") },
	check:    (*postgres).check,
}

// text is 3,000 updates of one integer a minute, spread over 200 MB of text. PostgreSQL has its default settings.
var text = workload{
	create: createText,
	run:    updateText,
	check:  func(p *postgres) error { return p.session.check() },
}

const textRows, textRowSize = 200_000, 1000

// createText fills the rows with made-up words, of which some are frequent, so that they compress about like prose.
func createText() error {
	random := rand.New(rand.NewPCG(1, 1))
	const letters = "eeeeeetttttaaaaooooiiinnnssshhrrddllcumwfgypbvk"
	words := make([]string, 20_000)
	for i := range words {
		for range 2 + random.IntN(8) {
			words[i] += string(letters[random.IntN(len(letters))])
		}
	}
	frequency := rand.NewZipf(random, 1.1, 2, uint64(len(words)-1))
	script := bytes.NewBufferString("CREATE TABLE texts (id int PRIMARY KEY, reads int, body text);\n" +
		"COPY texts FROM STDIN;\n")
	for id := range textRows {
		fmt.Fprintf(script, "%d\t0\t", id)
		for end := script.Len() + textRowSize; script.Len() < end; script.WriteByte(' ') {
			script.WriteString(words[frequency.Uint64()])
		}
		script.WriteByte('\n')
	}
	// No work is left over for the time that is measured.
	script.WriteString("\\.\nVACUUM (FREEZE, ANALYZE) texts;\nCHECKPOINT;\n")
	cmd := psql()
	cmd.Stdin = script
	return cmd.Run()
}

func updateText(*postgres) {
	cmd := asPostgres("pgbench", "--no-vacuum", "--client=2", "--time=1000000", "--rate=50", "--file=-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(
		"\\set id random(0, %d)\nUPDATE texts SET reads = reads + 1 WHERE id = :id;\n", textRows-1))
	_ = cmd.Run() // it reports its own error
}

func runSQL(statements string) (string, error) {
	cmd := psql()
	cmd.Stdin = strings.NewReader(statements)
	out, err := combined(cmd)
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return out, nil
}

func startSQL(statements string) (string, error) {
	go func() {
		if _, err := runSQL(statements); err != nil {
			log.Print(err)
		}
	}()
	return "", nil
}

// combined runs a command, and returns its output with its complaints.
func combined(cmd *exec.Cmd) (string, error) {
	cmd.Stderr = nil
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}
