package snapshot

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/snapshot/snapshottest"
)

const otherKey = "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n"

func bucketAt(t *testing.T, server *Remote) *Outside {
	t.Helper()
	o, err := ParseOutside([]byte(snapshottest.Key + "endpoint=" + strings.TrimSuffix(server.URL, "/sets/set") +
		"\nbucket=b\naccess-key-id=a\nsecret-access-key=s"))
	check(t, err)
	return o
}

func TestS3(t *testing.T) {
	file, objects := snapshottest.S3(t)
	open := func(old, replacement string) *Outside {
		o, err := ParseOutside([]byte(strings.Replace(file, old, replacement, 1)))
		check(t, err)
		return o
	}
	holder, outside := OpenDir(t.TempDir(), "private-set"), open("", "").Open("private-set")
	var h Header
	for _, m := range []*model{database(1, 2, 3, 4), database(1, 5)} {
		h = header(1, noon)
		h.Services = []string{"private-service"}
		h = commit(t, holder, m, h)
		copyTo(t, outside, holder, h.ID)
	}
	check(t, outside.Prune(t.Context(), Retention{Epoch: 1, Now: noon}))
	if size := packBytes(t, outside); size > 3*BlockSize {
		t.Errorf("pruning has left %d bytes", size)
	}

	reader := open("", "")
	headers, unreadable, err := reader.Snapshots(t.Context())
	if err != nil || len(headers) != 1 || unreadable != 0 {
		t.Fatalf("the bucket has %v and %d unreadable snapshots: %v", headers, unreadable, err)
	}
	wantRestored(t, reader.Open(headers[0].Set), h.ID, database(1, 5))

	hash := sha256.Sum256(noise(1, BlockSize))
	check(t, filepath.WalkDir(objects, func(path string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(path)
		for _, secret := range [][]byte{[]byte("private"), []byte("table"), noise(1, 32), hash[:8],
			{0x28, 0xb5, 0x2f, 0xfd, 4}} {
			if bytes.Contains(append(data, path...), secret) {
				t.Errorf("%s shows %q", path, secret)
			}
		}
		return err
	}))
	packs, _ := filepath.Glob(objects + "/swarm/one/packs/*/*/*")
	for _, name := range packs {
		spoil(t, name, 100)
	}
	if err := Restore(t.Context(), reader.Open("private-set"), h.ID, nil, newModel()); !errors.Is(err, ErrDamaged) {
		t.Errorf("restoring from changed packs: %v", err)
	}
	for want, o := range map[string]*Outside{
		"fits none of the 1": open(snapshottest.Key, otherKey),
		"403":                open("very/secret", "wrong"),
		"NoSuchBucket":       open("bucket=copies", "bucket=absent"),
	} {
		if _, _, err := o.Snapshots(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	// A list has at most 1000 objects on a page.
	dir := filepath.Join(objects, "swarm/one/many")
	check(t, os.Mkdir(dir, 0o755))
	for i := range 1100 {
		check(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o644))
	}
	check(t, reader.backend.put(t.Context(), "many/last", []byte("x")))
	if sizes, err := reader.backend.list(t.Context(), "many/"); len(sizes) != 1101 {
		t.Errorf("listed %d objects: %v", len(sizes), err)
	}
	if _, err := reader.backend.get(t.Context(), "many/absent", 0, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing object: %v", err)
	}
}

func TestS3Failures(t *testing.T) {
	for _, c := range []struct {
		status, requests int
		want             string
	}{{503, 4, "503"}, {403, 1, "403"}, {307, 1, "307"}, {200, 1, "does not answer like an S3 bucket"}} {
		var requests atomic.Int32
		o := bucketAt(t, remoteAt(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			fmt.Fprint(w, "<html></html>")
		}))
		_, _, err := o.Snapshots(t.Context())
		if !strings.Contains(fmt.Sprint(err), c.want) || int(requests.Load()) != c.requests {
			t.Errorf("status %d: %v after %d requests", c.status, err, requests.Load())
		}
	}
}

// TestFormerHolderOutside: a former holder that goes on pruning takes nothing from its successor, and is then refused.
func TestFormerHolderOutside(t *testing.T) {
	o, old, successor := outsideIn(t, t.TempDir()), newDir(t), newDir(t)
	former := o.Open("set")
	copyTo(t, former, old, commit(t, old, database(1, 2), header(1, noon)).ID)
	last := commit(t, old, database(3), header(1, noon))
	copyTo(t, former, old, last.ID)
	h := commit(t, successor, database(1, 2), header(2, noon.Add(-time.Hour)))
	former.backend = hooked{former.backend, func() error { // it has already looked for a successor
		_, err := Copy(t.Context(), o.Open("set"), successor, h.ID)
		return err
	}}
	check(t, former.Prune(t.Context(), Retention{Epoch: 1, Now: noon}))
	wantRestored(t, o.Open("set"), h.ID, database(1, 2))

	_, err := Copy(t.Context(), former, old, commit(t, old, database(4), header(1, noon)).ID)
	if !errors.Is(err, ErrSuperseded) || !errors.Is(former.Prune(t.Context(), Retention{Epoch: 1}), ErrSuperseded) {
		t.Errorf("the former holder was not refused: %v", err)
	}
	r := o.Open("set")
	check(t, r.Prune(t.Context(), Retention{Epoch: 2, Spared: []string{last.ID}, Now: noon}))
	wantRestored(t, r, last.ID, database(3))
	check(t, r.Prune(t.Context(), Retention{Epoch: 2, Now: noon.Add(scrubPeriodOutside)}))
	if size := packBytes(t, r); size > 3*BlockSize {
		t.Errorf("%d bytes are left for two blocks", size)
	}
}

func TestOutsideDirectoryMustExist(t *testing.T) {
	holder, dir := newDir(t), filepath.Join(t.TempDir(), "unmounted")
	h := commit(t, holder, database(1), header(1, noon))
	_, err := Copy(t.Context(), outsideIn(t, dir).Open("set"), holder, h.ID)
	if _, created := os.Stat(dir); !strings.Contains(fmt.Sprint(err), "must exist") || created == nil {
		t.Errorf("got %v, and the directory: %v", err, created)
	}
}

func TestParseOutside(t *testing.T) {
	const s3 = snapshottest.Key + "access-key-id=a\nsecret-access-key=hush\n"
	for file, want := range map[string]string{
		"\ufeff# note\r\n\r\n directory = /mnt/a b\r\n" + snapshottest.Key: "/mnt/a b",
		s3 + "endpoint=https://s3.example/\nbucket=b\nprefix=/p/q/":        "https://s3.example/b/p/q/",
		"directory=/a":                      "key must be",
		"directory=/a\nkey=hush":            "key must be",
		"hush=1":                            "line 1 is not",
		snapshottest.Key + otherKey:         "line 2 sets key again",
		snapshottest.Key + "directory=hush": "absolute",
		s3 + "directory=/a":                 "no other setting",
		s3 + "bucket=b":                     "endpoint is missing",
		s3 + "endpoint=https://a:hush@s3.example\nbucket=b":     "endpoint must be",
		s3 + "endpoint=s3.example\nbucket=b":                    "endpoint must be",
		s3 + "endpoint=http://s3.example\nbucket=b\nprefix=../": "may have letters",
	} {
		o, err := ParseOutside([]byte(file))
		if got := fmt.Sprint(o, err); !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
}

func FuzzParseOutside(f *testing.F) {
	f.Add(snapshottest.Key + "endpoint=http://a\nbucket=b\naccess-key-id=a\nsecret-access-key=s")
	f.Add(DefaultKeep)
	f.Fuzz(func(t *testing.T, text string) {
		if o, err := ParseOutside([]byte(text)); err == nil && o.String() == "" {
			t.Error("a store without a place")
		}
		if k, err := ParseKeep(text); err == nil && k == (Keep{}) {
			t.Error("a retention that keeps nothing")
		}
	})
}
