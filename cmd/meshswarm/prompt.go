package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/moby/term"
)

// confirm asks the user, and treats every answer but yes as a no. If there is no input it fails, because a script that
// continues would assume that the command did its work.
func (p *program) confirm(question string) (bool, error) {
	fmt.Fprint(p.err, question+"\nAre you sure you want to continue? [y/N] ")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	line, err := readLine(ctx, bufio.NewReader(p.in))
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return true, nil
	}
	if err != nil {
		fmt.Fprintln(p.err)
	}
	if ctx.Err() != nil {
		return false, context.Canceled
	}
	if err != nil && line == "" {
		return false, errors.New("there is no input for an answer: --force continues without asking")
	}
	return false, nil
}

// maxTypedKey is how many bytes of a key or passphrase count. Backups exist whose key was cut there, so a longer one
// is neither used whole nor refused.
const maxTypedKey = 4096

// cutKey returns the part of a key that counts, and says so if that is not all. The caller reads two bytes more
// than count, because a line break at the end is no loss.
func (p *program) cutKey(key string) string {
	if len(key) > maxTypedKey {
		if key[maxTypedKey:] != "\n" {
			fmt.Fprintf(p.err, "note: only the first %d bytes of the key or passphrase count\n", maxTypedKey)
		}
		key = key[:maxTypedKey]
	}
	return strings.TrimSpace(key)
}

// readSecret reads a line: from the terminal, after a prompt and without an echo, or else from standard input.
func (p *program) readSecret(ctx context.Context, question string) (string, error) {
	if f := file(p.in); f != nil && term.IsTerminal(f.Fd()) {
		state, err := term.SaveState(f.Fd())
		if err != nil {
			return "", err
		}
		fmt.Fprint(p.err, question)
		defer fmt.Fprintln(p.err)
		if err := term.DisableEcho(f.Fd(), state); err != nil {
			return "", err
		}
		defer term.RestoreTerminal(f.Fd(), state)
	}
	in := bufio.NewReaderSize(io.LimitReader(p.in, maxTypedKey+2), maxTypedKey+2)
	line, err := readLine(ctx, in)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if rest, _ := in.Peek(in.Buffered()); len(bytes.TrimSpace(rest)) > 0 {
		fmt.Fprintln(p.err, "note: only the first line of standard input counts as the key or passphrase")
	}
	return p.cutKey(line), nil
}

// readLine is in.ReadString('\n') that ends with ctx. After that, in must not be used.
func readLine(ctx context.Context, in *bufio.Reader) (string, error) {
	type answer struct {
		line string
		err  error
	}
	read := make(chan answer, 1)
	go func() { // an interrupted command does not wait for the read
		line, err := in.ReadString('\n')
		read <- answer{line, err}
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case a := <-read:
		return a.line, a.err
	}
}
