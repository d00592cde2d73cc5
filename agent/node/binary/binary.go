package binary

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	// MaxSize limits a program, in bytes.
	MaxSize = 512 << 20
	// checkTimeout is how long a program may take to say its version.
	checkTimeout = 30 * time.Second
)

// Version is what a program says about itself: `meshswarm version --format json`.
type Version struct {
	Version string `json:"Version"`
	// Level is the highest level of a swarm that it knows, and Handover its parent.Protocol.
	Level    int `json:"Level"`
	Handover int `json:"Handover"`
}

// Sum returns the SHA-256 of a file, in hexadecimal.
func Sum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return hex.EncodeToString(h.Sum(nil)), err
}

// Describe runs a program to get its Version.
func Describe(ctx context.Context, path string) (v Version, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	out, err := output(ctx, path, "--host", "/dev/null/no-node", "version", "--format", "json")
	if err == nil {
		err = json.Unmarshal(out, &v)
	}
	if err != nil {
		return v, fmt.Errorf("the new program does not run here, or is not meshswarm: %w", err)
	}
	return v, nil
}

// output runs a command and returns its standard output. It retries after ETXTBSY: a file that was just written is busy
// while a child of this process, between its fork and its exec, still has it open.
func output(ctx context.Context, command ...string) ([]byte, error) {
	for {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.WaitDelay = time.Second
		out, err := cmd.Output()
		if !errors.Is(err, syscall.ETXTBSY) || ctx.Err() != nil {
			return out, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
