package snapshot

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// fakeS3 answers requests without a network. An error stands for a connection that fails.
type fakeS3 func(http.ResponseWriter, *http.Request) error

func (f fakeS3) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if err := f(w, r); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// bucket returns the bucket "copies" at a host, whose requests go to f until the test ends.
func (f fakeS3) bucket(t *testing.T, host string) backend {
	t.Helper()
	before := s3Client.Transport
	t.Cleanup(func() { s3Client.Transport = before })
	s3Client.Transport = f
	o, err := ParseOffSite([]byte(snapshottest.Key + "endpoint=https://" + host +
		"\nbucket=copies\naccess-key-id=a\nsecret-access-key=s"))
	check(t, err)
	return o.backend
}

func refuse(status int, fields string) fakeS3 {
	return func(w http.ResponseWriter, _ *http.Request) error {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error>%s</Error>", fields)
		return nil
	}
}

// TestLargeObject: a swarm's backup can exceed the limit of one answer.
func TestLargeObject(t *testing.T) {
	object := make([]byte, 2*maxS3Answer+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(object)
	requests := 0
	b := fakeS3(func(w http.ResponseWriter, r *http.Request) error {
		requests++
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object))
		return nil
	}).bucket(t, "s3.example")
	for name, c := range map[string]struct{ offset, length, requests int }{
		"one answer":    {offset: 7, length: maxS3Answer, requests: 1},
		"one byte more": {offset: 7, length: maxS3Answer + 1, requests: 2},
		"all":           {length: len(object), requests: 3},
	} {
		t.Run(name, func(t *testing.T) {
			requests = 0
			got, err := b.get(t.Context(), "a", int64(c.offset), int64(c.length))
			check(t, err)
			if !bytes.Equal(got, object[c.offset:][:c.length]) || requests != c.requests {
				t.Errorf("got %d bytes with %d requests, or other bytes", len(got), requests)
			}
		})
	}
	if _, err := b.get(t.Context(), "a", 0, int64(len(object))+1); err == nil {
		t.Error("an object that is too short passes")
	}
}

// TestObjectLock: a bucket with a default retention takes only uploads that have a checksum.
func TestObjectLock(t *testing.T) {
	b := fakeS3(func(w http.ResponseWriter, r *http.Request) error {
		body, err := io.ReadAll(r.Body)
		if sum := md5.Sum(body); r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
			w.WriteHeader(http.StatusBadRequest)
		}
		return err
	}).bucket(t, "s3.example")
	check(t, b.put(t.Context(), "a", []byte("data")))
}

func TestWrongEndpointGetsRemedy(t *testing.T) {
	noKey := refuse(404, "<Code>NoSuchKey</Code>")
	for name, c := range map[string]struct {
		host   string
		server fakeS3
		ending string
	}{
		"another region": {"s3.example", func(w http.ResponseWriter, r *http.Request) error {
			w.Header().Set("X-Amz-Bucket-Region", "eu-1")
			return refuse(301, "<Code>PermanentRedirect</Code><Endpoint>copies.s3.eu-1.example</Endpoint>")(w, r)
		}, "write endpoint=https://s3.eu-1.example and region=eu-1"},
		"a redirect without a region": {"s3.example", refuse(307, "<Endpoint>s3.eu-1.example</Endpoint>"),
			"write endpoint=https://s3.eu-1.example"},
		"a redirect without an endpoint": {"s3.example", func(w http.ResponseWriter, r *http.Request) error {
			w.Header().Set("X-Amz-Bucket-Region", "eu-1")
			return refuse(301, "")(w, r)
		}, "write region=eu-1 and the endpoint of that region"},
		"the bucket in the host": {"copies.s3.eu-1.example", noKey, "write endpoint=https://s3.eu-1.example"},
		"no path style": {"s3.example", refuse(403, "<Code>SecondLevelDomainForbidden</Code>"),
			"addressing=virtual"},
		"another host":             {"s3.example", noKey, "404 NoSuchKey"},
		"a host named like bucket": {"copies.example", refuse(403, "<Code>InvalidAccessKeyId</Code>"), "KeyId"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := c.server.bucket(t, c.host).list(t.Context(), "snapshots/")
			if !strings.HasSuffix(fmt.Sprint(err), c.ending) {
				t.Errorf("got %v, want the ending %q", err, c.ending)
			}
		})
	}
}

func TestBucketInHostWithToken(t *testing.T) {
	var got []string
	fakeS3(func(w http.ResponseWriter, r *http.Request) error {
		got = append(got, fmt.Sprint(r.Host, r.URL.Path, " ", r.Header.Get("X-Amz-Copy-Source"), " ",
			r.Header.Get("X-Amz-Security-Token")))
		_, err := fmt.Fprint(w, "<ListBucketResult/>")
		return err
	}).bucket(t, "s3.example")
	o, err := ParseOffSite([]byte(snapshottest.Key + "endpoint=https://s3.example\nbucket=copies\nprefix=p\n" +
		"access-key-id=a\nsecret-access-key=s\naddressing=virtual\nsession-token=brief"))
	check(t, err)

	check(t, o.backend.clone(t.Context(), "a", "b"))
	_, err = o.backend.list(t.Context(), "")
	check(t, err)
	want := "copies.s3.example/p/b /copies/p/a brief; copies.s3.example/  brief"
	if strings.Join(got, "; ") != want || o.String() != "https://s3.example/copies/p/" {
		t.Errorf("store %s got the requests %q", o, got)
	}
	if o.CheckLasting() == nil {
		t.Error("a swarm could rely on temporary credentials")
	}
}

func TestRetryAfter(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		began := time.Now()
		requests := 0
		b := fakeS3(func(w http.ResponseWriter, _ *http.Request) error {
			requests++
			if time.Since(began) < 7*time.Second {
				w.Header().Set("Retry-After", "7")
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return nil
		}).bucket(t, "s3.example")
		if err := b.put(t.Context(), "a", nil); err != nil || requests != 2 {
			t.Errorf("%d requests: %v", requests, err)
		}
	})
}

// TestPatience has a store that answers once, and then fails for some time.
func TestPatience(t *testing.T) {
	stall := fakeS3(func(_ http.ResponseWriter, r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	})
	reset := fakeS3(func(http.ResponseWriter, *http.Request) error { return errors.New("connection reset") })
	for name, c := range map[string]struct {
		fault               fakeS3
		lasts               time.Duration
		impatient, unproven bool
		fails, told         bool
	}{
		"503":                      {fault: refuse(503, ""), lasts: 5 * time.Minute, told: true},
		"a stall":                  {fault: stall, lasts: 5 * time.Minute, told: true},
		"lost connections":         {fault: reset, lasts: 5 * time.Minute, told: true},
		"RequestTimeout":           {fault: refuse(400, "<Code>RequestTimeout</Code>"), lasts: time.Second, told: true},
		"503 from the start":       {fault: refuse(503, ""), lasts: time.Minute, unproven: true, told: true},
		"503 for an hour":          {fault: refuse(503, ""), lasts: time.Hour, fails: true, told: true},
		"403":                      {fault: refuse(403, ""), lasts: time.Second, fails: true},
		"a mistyped endpoint":      {fault: reset, lasts: time.Minute, unproven: true, fails: true},
		"503 without patience":     {fault: refuse(503, ""), lasts: time.Minute, impatient: true, fails: true},
		"a stall without patience": {fault: stall, lasts: time.Second, impatient: true, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				var until time.Time
				b := fakeS3(func(w http.ResponseWriter, r *http.Request) error {
					if time.Now().Before(until) {
						return c.fault(w, r)
					}
					_, err := io.WriteString(w, "data")
					return err
				}).bucket(t, "s3.example")
				ctx, told := t.Context(), 0
				if !c.impatient {
					ctx = WithPatience(ctx, func(error) { told++ })
				}
				if !c.unproven {
					_, err := b.get(ctx, "a", 0, 4)
					check(t, err)
				}
				until = time.Now().Add(c.lasts)
				if _, err := b.get(ctx, "a", 0, 4); (err != nil) != c.fails || (told > 0) != c.told || told > 21 {
					t.Errorf("got %v after %d reports", err, told)
				}
			})
		})
	}
}

func TestPatienceEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	b := refuse(503, "").bucket(t, "s3.example")
	if _, err := b.get(WithPatience(ctx, func(error) { cancel() }), "a", 0, 4); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
