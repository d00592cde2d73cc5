package command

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

	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/textfile"
)

// Confirm asks the user, and treats every answer but yes as a no. If there is no input it fails, because a script that
// continues would assume that the command did its work.
func (p *Program) Confirm(question string) (bool, error) {
	fmt.Fprint(p.Err, question+"\nAre you sure you want to continue? [y/N] ")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	line, err := readLine(ctx, bufio.NewReader(p.In))
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return true, nil
	}
	if err != nil {
		fmt.Fprintln(p.Err)
	}
	if ctx.Err() != nil {
		return false, context.Canceled
	}
	if err != nil && line == "" {
		return false, errors.New("cannot ask for confirmation without input: use --force to continue without asking")
	}
	return false, nil
}

// MaxTypedKey is how many bytes of a key or passphrase count. Existing backups use keys that were cut to this length,
// so a longer key must be cut the same way, and not refused.
const MaxTypedKey = 4096

// CutKey cuts a key to MaxTypedKey bytes, and prints a note if that drops more than a final line break. To tell the
// difference, the caller must read up to MaxTypedKey+2 bytes.
func (p *Program) CutKey(key string) string {
	if len(key) > MaxTypedKey {
		if key[MaxTypedKey:] != "\n" {
			fmt.Fprintf(p.Err, "note: only the first %d bytes of the key or passphrase count\n", MaxTypedKey)
		}
		key = key[:MaxTypedKey]
	}
	return strings.TrimSpace(key)
}

// ReadSecret reads a line: from the terminal, after a prompt and without an echo, or else from standard input.
func (p *Program) ReadSecret(ctx context.Context, question string) (string, error) {
	if f := output.File(p.In); f != nil && term.IsTerminal(f.Fd()) {
		state, err := term.SaveState(f.Fd())
		if err != nil {
			return "", err
		}
		fmt.Fprint(p.Err, question)
		defer fmt.Fprintln(p.Err)
		if err := output.HideInput(f.Fd(), state); err != nil {
			return "", err
		}
		defer term.RestoreTerminal(f.Fd(), state)
	}
	in := bufio.NewReaderSize(io.LimitReader(p.In, MaxTypedKey+2), MaxTypedKey+2)
	line, err := readLine(ctx, in)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if rest, _ := in.Peek(in.Buffered()); len(bytes.TrimSpace(rest)) > 0 {
		fmt.Fprintln(p.Err, "note: only the first line of standard input counts as the key or passphrase")
	}
	return p.CutKey(line), nil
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

// Attended reports whether a user can be asked.
func (p *Program) Attended() bool { return output.IsTerminal(p.In) && output.IsTerminal(p.Err) }

// maxToken is the maximum length of a join token.
const maxToken = 4096

// ReadToken returns the join token of --token or --token-file, "" if neither is given.
func ReadToken(token, path string, stdin io.Reader) (string, error) {
	if path == "" {
		return token, nil
	}
	if token != "" {
		return "", errors.New("--token and --token-file cannot be used together")
	}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", fmt.Errorf("read join token: %w", err)
		}
		defer f.Close()
		stdin = f
	}
	text, err := io.ReadAll(io.LimitReader(stdin, maxToken))
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return "", fmt.Errorf("read join token: %w", err)
	}
	token = strings.TrimSpace(string(text))
	if token == "" {
		return "", fmt.Errorf("no join token in %s", path)
	}
	return token, nil
}
