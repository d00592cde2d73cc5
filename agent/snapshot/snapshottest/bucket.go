package snapshottest

import (
	"bytes"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// listPage is how many objects S3 lists in one response.
const listPage = 1000

// Traffic is what a Bucket has served.
type Traffic struct {
	// Requests counts all requests, and Changes those that write or delete.
	Requests, Changes int
	// Up and Down are the bytes of objects.
	Up, Down int64
	// Peak is the highest number of requests that were under way at once.
	Peak int
}

// Bucket is an S3 bucket in memory. It knows the requests that off-site stores make, and checks no signatures.
type Bucket struct {
	// File is the text of a file that describes an off-site store in the bucket.
	File string

	mu      sync.Mutex
	objects map[string][]byte
	latency time.Duration
	active  int
	traffic Traffic
}

// NewBucket serves an empty bucket until the test ends.
func NewBucket(t testing.TB) *Bucket {
	b := &Bucket{objects: map[string][]byte{}}
	server := httptest.NewServer(http.HandlerFunc(b.serve))
	t.Cleanup(server.Close)

	b.File = Key + "endpoint=" + server.URL + "\nbucket=copies\naccess-key-id=tester\nsecret-access-key=secret\n"
	return b
}

// SetLatency delays each later response.
func (b *Bucket) SetLatency(latency time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.latency = latency
}

// Traffic returns what the bucket has served since the last call.
func (b *Bucket) Traffic() Traffic {
	b.mu.Lock()
	defer b.mu.Unlock()

	traffic := b.traffic
	b.traffic = Traffic{}
	return traffic
}

// Names returns the sorted names of the objects that begin with prefix. Like Get, Put and Delete, it is no traffic.
func (b *Bucket) Names(prefix string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()

	names := slices.Collect(maps.Keys(b.objects))
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
	slices.Sort(names)
	return names
}

// Get returns an object, which the caller must not change.
func (b *Bucket) Get(name string) (data []byte, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	data, found = b.objects[name]
	return data, found
}

// Put stores a copy of data as an object.
func (b *Bucket) Put(name string, data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = bytes.Clone(data)
}

// Delete removes an object.
func (b *Bucket) Delete(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, name)
}

func (b *Bucket) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}

	b.mu.Lock()
	b.active++
	b.traffic.Peak = max(b.traffic.Peak, b.active)
	b.traffic.Requests++
	b.traffic.Up += int64(len(body))
	if r.Method != http.MethodGet {
		b.traffic.Changes++
	}
	latency := b.latency
	b.mu.Unlock()

	select {
	case <-time.After(latency):
	case <-r.Context().Done():
	}
	b.answer(w, r, body)

	b.mu.Lock()
	defer b.mu.Unlock()
	b.active--
}

func (b *Bucket) answer(w http.ResponseWriter, r *http.Request, body []byte) {
	name, isObject := strings.CutPrefix(r.URL.Path, "/copies/")
	source, isCopy := strings.CutPrefix(r.Header.Get("X-Amz-Copy-Source"), "/copies/")
	if !isCopy {
		source = name
	}
	data, found := b.Get(source)

	switch {
	case !isObject:
		b.list(w, r.FormValue("prefix"), r.FormValue("continuation-token"))
	case r.Method == http.MethodDelete:
		b.Delete(name)
	case r.Method == http.MethodPut && !isCopy:
		b.Put(name, body)
	case !found:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	case isCopy:
		b.Put(name, data)
	default:
		http.ServeContent(download{w, b}, r, "", time.Time{}, bytes.NewReader(data))
	}
}

func (b *Bucket) list(w io.Writer, prefix, from string) {
	type object struct {
		Key  string
		Size int
	}
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		Contents              []object
		IsTruncated           bool
		NextContinuationToken string
	}

	names := b.Names(prefix)
	first, _ := slices.BinarySearch(names, from)
	names = names[first:]
	if len(names) > listPage {
		page.IsTruncated = true
		page.NextContinuationToken = names[listPage]
		names = names[:listPage]
	}

	for _, name := range names {
		if data, found := b.Get(name); found {
			page.Contents = append(page.Contents, object{name, len(data)})
		}
	}
	_ = xml.NewEncoder(w).Encode(page) // the client has left
}

// download counts the bytes of a response.
type download struct {
	http.ResponseWriter
	bucket *Bucket
}

func (d download) Write(data []byte) (int, error) {
	d.bucket.mu.Lock()
	d.bucket.traffic.Down += int64(len(data))
	d.bucket.mu.Unlock()

	return d.ResponseWriter.Write(data)
}
