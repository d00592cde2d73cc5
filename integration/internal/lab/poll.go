package lab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"testing"
	"time"
)

// Eventually polls until check returns nil, and otherwise fails the test with the last error. Most checks run a
// command, which costs as much as starting a task's program, so frequent checks would delay what they wait for. The
// pause between two checks grows from a quarter of a second to a second, so a short-lived state may be missed.
//
// The limit is for a machine that keeps up. On an overloaded one, where Docker can take half a minute to start a
// container, Eventually waits up to three times as long, and the summary of the run warns about it.
func Eventually(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	if err := await(t, limit, what, check); err != nil {
		t.Fatal(err)
	}
}

// await is like Eventually, but returns the failure.
func await(t testing.TB, limit time.Duration, what string, check func() error) error {
	began, extended := time.Now(), false
	ended := t.Context().Done()
	if t.Context().Err() != nil { // in a cleanup, which has to wait like any other caller
		ended = nil
	}
	for {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(began) > limit && !extended && loadAverage() > 3*float64(runtime.NumCPU()) {
			warn(t, fmt.Sprintf("the machine is overloaded, and this takes over %v: %s", limit, what))
			limit, extended = 3*limit, true
		}
		if time.Since(began) > limit {
			return fmt.Errorf("%s: not within %v: %w", what, limit, err)
		}
		select {
		case <-time.After(pause(t, time.Since(began))):
		case <-ended:
			return fmt.Errorf("%s: %w", what, err)
		}
	}
}

// loadAverage returns the machine's load over the last minute, or 0 if it is unknown.
func loadAverage() (load float64) {
	text, _ := os.ReadFile("/proc/loadavg")
	_, _ = fmt.Sscan(string(text), &load)
	return load
}

func pause(t testing.TB, waited time.Duration) time.Duration {
	const least = 250 * time.Millisecond
	if _, measures := t.(*testing.B); measures {
		return least
	}
	return min(max(waited/5, least), time.Second)
}

// ErrOr returns err, or a stand-in for nil, for messages that wrap the error of a command that may have succeeded.
func ErrOr(err error) error { return cmp.Or(err, errors.New("so far")) }

// AnswerOf waits until a URL responds, and returns the body. A service may be reported as running before each node
// knows it.
func AnswerOf(t *testing.T, url string) (body string) {
	t.Helper()
	Eventually(t, time.Minute, url, func() (err error) {
		if body, err = Fetch(url, 15*time.Second); err != nil {
			err = fmt.Errorf("%w %s", err, body)
		}
		return err
	})
	return body
}

// alone uses a separate connection for each request.
var alone = &http.Transport{DisableKeepAlives: true}

// Fetch gets a URL over a separate connection.
func Fetch(url string, limit time.Duration) (string, error) { return FetchWith(alone, url, limit) }

// FetchWith gets a URL with a transport.
func FetchWith(transport http.RoundTripper, url string, limit time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(resp.Body); err != nil {
		return "", err
	}
	if resp.StatusCode != http.StatusOK {
		return b.String(), errors.New(resp.Status)
	}
	return b.String(), nil
}
