package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

const otherKey = "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n"

func bucketAt(t *testing.T, server *Remote) *OffSite {
	t.Helper()
	o, err := ParseOffSite([]byte(snapshottest.Key + "endpoint=" + strings.TrimSuffix(server.URL, "/sets/set") +
		"\nbucket=b\naccess-key-id=a\nsecret-access-key=s"))
	check(t, err)
	return o
}

func TestS3(t *testing.T) {
	file, objects := snapshottest.S3(t)
	open := func(old, replacement string) *OffSite {
		o, err := ParseOffSite([]byte(strings.Replace(file, old, replacement, 1)))
		check(t, err)
		return o
	}
	holder, offSite := OpenDir(t.TempDir(), "private-set"), open("", "").Open("private-set")
	var h Header
	for _, m := range []*model{database(1, 2, 3, 4), database(1, 5)} {
		h = header(1, noon)
		h.Services = []string{"private-service"}
		h = commit(t, holder, m, h)
		copyTo(t, offSite, holder, h.ID)
	}
	check(t, offSite.Prune(t.Context(), Retention{Epoch: 1, Now: noon}))
	if size := packBytes(t, offSite); size > 3*BlockSize {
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
	for want, o := range map[string]*OffSite{
		"fits none of the 1": open(snapshottest.Key, otherKey),
		"403":                open("very/secret", "wrong"),
		"NoSuchBucket":       open("bucket=copies", "bucket=absent"),
	} {
		if _, _, err := o.Snapshots(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	// The server itself gives a new holder the blocks that are there.
	for epoch, wantSent := range []int64{1, 0} {
		successor, m := OpenDir(t.TempDir(), "moved"), database(7, 8, 9)
		moved := commit(t, successor, m, header(uint64(epoch), noon))
		if sent := copyTo(t, reader.Open("moved"), successor, moved.ID); min(sent, 1) != wantSent {
			t.Errorf("epoch %d has sent %d bytes", epoch, sent)
		}
		wantRestored(t, reader.Open("moved"), moved.ID, m)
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

// TestFormerHolderOffSite: a former holder that goes on pruning takes nothing from its successor, and is then refused.
func TestFormerHolderOffSite(t *testing.T) {
	o, old, successor := offSiteIn(t, t.TempDir()), newDir(t), newDir(t)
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
	check(t, r.Prune(t.Context(), Retention{Epoch: 2, Now: noon}))
	wantRestored(t, r, last.ID, database(3))
	check(t, r.backend.remove(t.Context(), r.headerName(last.ID))) // as after many more holders
	check(t, r.Prune(t.Context(), Retention{Epoch: 2, Now: noon.Add(scrubPeriodOffSite)}))
	if size := packBytes(t, r); size > 3*BlockSize {
		t.Errorf("%d bytes are left for two blocks", size)
	}
}

// TestSuccessorSendsChanges stops the first copy of a new holder at each of its changes to the store. Then the former
// holder's packs disappear.
func TestSuccessorSendsChanges(t *testing.T) {
	old, successor, m := newDir(t), newDir(t), database(1, 2, 3, 5)
	before := []Header{commit(t, old, database(1, 2), header(1, noon)), commit(t, old, database(9), header(1, noon)),
		commit(t, old, database(1, 2, 3, 4), header(1, noon))}
	h := commit(t, successor, m, header(2, noon))
	for allowed := range int32(5) { // two clones, a pack and the header
		dir := t.TempDir()
		o := offSiteIn(t, dir)
		for _, b := range before {
			copyTo(t, o.Open("set"), old, b.ID)
		}
		var changes atomic.Int32
		r := o.Open("set")
		r.backend = hooked{r.backend, func() error {
			if changes.Add(1) > allowed {
				return errors.New("crash")
			}
			return nil
		}}
		sent, err := Copy(t.Context(), r, successor, h.ID)
		if (err == nil) != (allowed == 4) {
			t.Fatalf("with %d changes: %v", allowed, err)
		} else if err != nil {
			sent = copyTo(t, o.Open("set"), successor, h.ID)
		}
		if sent > BlockSize*3/2 {
			t.Errorf("after %d changes, sent %d bytes for one changed block", allowed, sent)
		}
		check(t, os.RemoveAll(filepath.Join(dir, r.packPrefix(1))))
		wantRestored(t, o.Open("set"), h.ID, m)
	}
}

// unlinked is a backend on a file system without hard links.
type unlinked struct{ backend }

func (unlinked) clone(context.Context, string, string) error { return errors.ErrUnsupported }

func TestSuccessorWithoutClones(t *testing.T) {
	r, holder := offSiteIn(t, t.TempDir()).Open("set"), newDir(t)
	r.backend = unlinked{r.backend}
	for epoch := range uint64(2) {
		h := commit(t, holder, database(1), header(epoch, noon))
		copyTo(t, r, holder, h.ID)
		wantRestored(t, r, h.ID, database(1))
	}
}

// TestSecondWriterOffSite: a holder of the same epoch, as in a copy of the swarm, sweeps while a copy is under way.
func TestSecondWriterOffSite(t *testing.T) {
	o, holder := offSiteIn(t, t.TempDir()), newDir(t)
	r, other := o.Open("set"), o.Open("set")
	first := commit(t, holder, database(1), header(1, noon))
	copyTo(t, r, holder, first.ID)
	kept := commit(t, holder, database(2), header(1, noon))
	copyTo(t, r, holder, kept.ID)
	r = o.Open("set")
	r.backend = hooked{r.backend, func() error { return other.Prune(t.Context(), Retention{Epoch: 1, Now: noon}) }}
	h := commit(t, holder, database(1, 3), header(1, noon))
	if _, err := Copy(t.Context(), r, holder, h.ID); !strings.Contains(fmt.Sprint(err), "has lost") {
		t.Errorf("got %v, and the snapshots %v", err, ids(t, r))
	}
	wantRestored(t, r, kept.ID, database(2))
	copyTo(t, o.Open("set"), holder, h.ID)
	wantRestored(t, o.Open("set"), h.ID, database(1, 3))
}

// TestSwappedObjects: no object is taken for another one, and equal content does not look equal.
func TestSwappedObjects(t *testing.T) {
	dir, holder := t.TempDir(), newDir(t)
	o := offSiteIn(t, dir)
	r := o.Open("set")
	a, b := commit(t, holder, database(1), header(1, noon)), commit(t, holder, database(2), header(1, noon))
	copyTo(t, r, holder, a.ID)
	copyTo(t, r, holder, b.ID)
	swap := func(a, b string) {
		check(t, errors.Join(os.Rename(a, dir+"/x"), os.Rename(b, a), os.Rename(dir+"/x", b)))
	}
	packs, _ := filepath.Glob(dir + "/packs/*/*/*")
	swap(packs[0], packs[1])
	if err := Restore(t.Context(), o.Open("set"), b.ID, nil, newModel()); !errors.Is(err, ErrDamaged) {
		t.Errorf("swapped packs: %v", err)
	}
	swap(packs[0], packs[1])
	wantRestored(t, o.Open("set"), b.ID, database(2))

	other := o.Open("other")
	check(t, r.backend.clone(t.Context(), r.headerName(a.ID), other.headerName(a.ID)))
	swap(filepath.Join(dir, r.headerName(a.ID)), filepath.Join(dir, r.headerName(b.ID)))
	if got := append(ids(t, o.Open("set")), ids(t, other)...); len(got) > 0 {
		t.Errorf("headers under other names give the snapshots %v", got)
	}

	const name = "packs/set/1/name"
	block := o.sealer.seal(nil, []byte("frame"), blocksOf(name))
	if bytes.Equal(block[24:], o.sealer.seal(nil, []byte("frame"), blocksOf(name))[24:]) {
		t.Error("a nonce was used twice")
	}
	for _, as := range []string{name, blocksOf("packs/other/1/name"), blocksOf("packs/set/1/other")} {
		if o.sealer.open(block, as) != nil {
			t.Errorf("a block of %s opens as %s", name, as)
		}
	}
}

// TestOtherFilesStay: a wrong key removes nothing, and of a user's hidden files only those of a crash go.
func TestOtherFilesStay(t *testing.T) {
	dir, holder := t.TempDir(), newDir(t)
	h := commit(t, holder, database(1), header(1, noon))
	copyTo(t, offSiteIn(t, dir).Open("set"), holder, h.ID)
	files := map[string]bool{dir + "/snapshots/.profile": true, dir + "/snapshots/." + h.ID + ".123": false}
	for name := range files {
		check(t, errors.Join(os.WriteFile(name, nil, 0o600), os.Chtimes(name, time.Unix(1, 0), time.Unix(1, 0))))
	}
	wrong, err := ParseOffSite([]byte(otherKey + "directory=" + dir))
	check(t, err)
	for range 3 {
		check(t, wrong.Open("set").Prune(t.Context(), Retention{Epoch: 2, Now: noon}))
	}
	if _, _, err := wrong.Snapshots(t.Context()); !strings.Contains(fmt.Sprint(err), "the key fits none") {
		t.Errorf("a wrong key: %v", err)
	}
	wantRestored(t, offSiteIn(t, dir).Open("set"), h.ID, database(1))
	for name, stays := range files {
		if _, err := os.Stat(name); (err == nil) != stays {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestS3OverHTTPS has the real server behind a proxy that ends TLS.
func TestS3OverHTTPS(t *testing.T) {
	file, _ := snapshottest.S3(t)
	plain, err := url.Parse(regexp.MustCompile(`http://\S+`).FindString(file))
	check(t, err)
	proxy := httputil.NewSingleHostReverseProxy(plain)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 1 {
			t.Errorf("the request uses %s", r.Proto)
		}
		proxy.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	o, err := ParseOffSite([]byte(strings.Replace(file, plain.String(), server.URL, 1)))
	check(t, err)
	if _, _, err := o.Snapshots(t.Context()); !strings.Contains(fmt.Sprint(err), "certificate") {
		t.Fatalf("an unknown authority: %v", err)
	}

	before := s3Client.Transport
	defer func() { s3Client.Transport = before }()
	trusting := before.(*http.Transport).Clone()
	trusting.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	trusting.TLSClientConfig.RootCAs.AddCert(server.Certificate())
	s3Client.Transport = trusting
	holder := newDir(t)
	h := commit(t, holder, database(1, 2), header(1, noon))
	copyTo(t, o.Open("set"), holder, h.ID)
	wantRestored(t, o.Open("set"), h.ID, database(1, 2))
}

// TestS3StallsMidway: the store stops in the middle of an answer, or of an upload.
func TestS3StallsMidway(t *testing.T) {
	shortStalls(t)
	ended := make(chan struct{})
	o := bucketAt(t, remoteAt(t, func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodGet {
			fmt.Fprint(w, "the first half")
			http.NewResponseController(w).Flush()
		}
		<-ended
	}))
	defer close(ended)
	if _, err := o.backend.get(t.Context(), "a", 0, 100); !errors.Is(err, ErrStalled) {
		t.Errorf("a download: %v", err)
	}
	if err := o.backend.put(t.Context(), "a", make([]byte, packSize)); !errors.Is(err, ErrStalled) {
		t.Errorf("an upload: %v", err)
	}
}

func TestOffSiteDirectoryMustExist(t *testing.T) {
	holder, dir := newDir(t), filepath.Join(t.TempDir(), "unmounted")
	h := commit(t, holder, database(1), header(1, noon))
	_, err := Copy(t.Context(), offSiteIn(t, dir).Open("set"), holder, h.ID)
	if _, created := os.Stat(dir); !strings.Contains(fmt.Sprint(err), "must exist") || created == nil {
		t.Errorf("got %v, and the directory: %v", err, created)
	}
}

func TestParseOffSite(t *testing.T) {
	inUTF16 := func(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }
	const s3 = snapshottest.Key + "access-key-id=a\nsecret-access-key=hush\n"
	for file, want := range map[string]string{
		"\ufeff# note\r\n\r\n directory = /mnt/a b\r\n" + snapshottest.Key: "/mnt/a b",
		s3 + "endpoint=https://s3.example/\nbucket=b\nprefix=/p/q/":        "https://s3.example/b/p/q/",
		"\xff\xfe" + inUTF16("directory=/a\r\n"+snapshottest.Key):          "/a",
		inUTF16("directory=/a\r\n" + snapshottest.Key):                     "without a byte order mark",
		"# Gr\xfc\xdfe\ndirectory=/\xfc\n" + snapshottest.Key:              "/\xfc",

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
		o, err := ParseOffSite([]byte(file))
		if got := fmt.Sprint(o, err); !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
}

func TestFingerprint(t *testing.T) {
	const s3 = snapshottest.Key + "endpoint=https://a\nbucket=b\nprefix=p\naccess-key-id=i\nsecret-access-key=s\n"
	const dir = snapshottest.Key + "directory=/a"
	of := func(file string) string {
		o, err := ParseOffSite([]byte(file))
		check(t, err)
		return o.Fingerprint()
	}
	for _, c := range []struct {
		file, old, replacement string
		same                   bool
	}{
		{s3, "prefix=p", "# a note\nregion=us-east-1\nprefix = /p/", true},
		{s3, "//a", "//x", false}, {s3, "=b", "=x", false}, {s3, "=p", "=x", false}, {s3, "=i", "=x", false},
		{s3, "=s", "=x", false}, {s3, "=p", "=p\nregion=x", false}, {s3, snapshottest.Key, otherKey, false},
		{dir, "/a", "/a/", true}, {dir, "/a", "/x", false},
	} {
		if same := of(c.file) == of(strings.Replace(c.file, c.old, c.replacement, 1)); same != c.same {
			t.Errorf("with %q in place of %q, the same fingerprint: %v", c.replacement, c.old, same)
		}
	}
}

func FuzzParseOffSite(f *testing.F) {
	f.Add(snapshottest.Key + "endpoint=http://a\nbucket=b\naccess-key-id=a\nsecret-access-key=s")
	f.Add(DefaultKeep)
	f.Fuzz(func(t *testing.T, text string) {
		if o, err := ParseOffSite([]byte(text)); err == nil && o.String() == "" {
			t.Error("a store without a place")
		}
		if k, err := ParseKeep(text); err == nil && k == (Keep{}) {
			t.Error("a retention that keeps nothing")
		}
	})
}
