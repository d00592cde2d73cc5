package releaseddatatest

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// External is a directory with what the swarm of holder and keeper had outside its nodes:
//
//	buckets/      the objects of an S3 server; outside.conf describes the store in it
//	exports/ID    the release's export of the volume "files", for each snapshot
//	sites/HOST    the certificate that the release served; sites.pem is the swarm's authority
//	context/      the context of a build; image-id is its result
//
// Since 0.4 it also has what the swarm of deployer had:
//
//	project/       the Compose project of the last deploy; its outside.conf describes a second store in the bucket
//	history        the stack's history, as the release listed it
//	snapshot-id    a snapshot of the volume "wiki_data" that was taken on request
//	backup.key     the key of the state backups in the bucket
//	small.tar      the image of all services
//	zone.json      the DNS zone, as Cloudflare's API lists it
//	wildcard.pem   the certificate that the release served for the wildcard
//
// Since 0.5, the directory archiver has what that node's swarm had:
//
//	outside.conf     a third store in the bucket
//	blog/            the Compose project of the last deploy; history is that of its stack
//	logs, requests   the kept logs of a removed stack and of a site, as the release printed them
//	snapshot-id      a snapshot of the volume "pgdata", from before its two rows
//	first.wal        the WAL that the release exported for first.time; second.wal is all of it
//
// Since 0.6, the directory crashed has what that node's swarm had:
//
//	outside.conf   a fourth store in the bucket, with images
//	cafe/          the Compose project of the last deploy, in git; history is that of its stack
//	preview.yaml   the Compose file of the confined deployer
//
// Since 0.7, the directory heir has what that node's swarm had:
//
//	outside.conf   a fifth store in the bucket, with two generations and a pack index; backup.key opens its backups
//	inn/           the Compose project of the last deploy, with a secret's content from before its rotation
//	desk.crt       the certificate that a task had; sites.pem is the swarm's authority
//	requests       a site's refused requests, as the release printed them
type External string

// BucketAddr is the address of the S3 server in outside.conf.
const BucketAddr = "127.0.0.65:19000"

// External unpacks the external files of the directory's release, for this test only.
func (f *DataDir) External(t *testing.T) External {
	t.Helper()
	dir := t.TempDir()
	if err := unpack(t, filepath.Join(f.release, "external.tgz"), dir); err != nil {
		t.Fatal(err)
	}
	return External(dir)
}

// Path returns the path of a file.
func (e External) Path(name string) string { return filepath.Join(string(e), name) }

// Read returns the content of a file.
func (e External) Read(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(e.Path(name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// List returns the sorted names in a directory, which must not be empty.
func (e External) List(t *testing.T, dir string) []string {
	t.Helper()
	names, _ := fs.Glob(os.DirFS(e.Path(dir)), "*") // the pattern is valid
	if len(names) == 0 {
		t.Fatalf("the release has recorded no %s", dir)
	}
	return names
}

// CompareExport fails the test unless a tar archive has the same files and metadata as the release's export of a
// snapshot.
func (e External) CompareExport(t *testing.T, id string, got io.Reader) {
	t.Helper()
	want := entries(t, bytes.NewReader(e.Read(t, "exports/"+id)))
	if diff := cmp.Diff(want, entries(t, got), cmp.Comparer(bytes.Equal)); diff != "" {
		t.Errorf("snapshot %s (-released +now):\n%s", id, diff)
	}
}

// ServeHTTP is a minimal S3 server for the recorded bucket. It does not check signatures.
func (e External) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := e.Path("buckets" + filepath.Clean(r.URL.Path))
	var err error
	switch {
	case r.Header.Get("X-Amz-Copy-Source") != "":
		http.Error(w, "this server does not copy objects", http.StatusNotImplemented)
	case r.Method == http.MethodPut:
		err = put(path, string(e), r.Body)
	case r.Method == http.MethodDelete:
		err = os.RemoveAll(path) // as in S3, a missing object is no error
	case r.Method != http.MethodGet:
		http.Error(w, "this server accepts only GET, PUT and DELETE", http.StatusMethodNotAllowed)
	case r.URL.Query().Has("list-type"):
		err = listObjects(w, path, r.URL.Query().Get("prefix"))
	default:
		http.ServeFile(w, r, path)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// put writes an object to scratch first, so that no list has a part of it.
func put(path, scratch string, body io.Reader) error {
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	scratch = filepath.Join(scratch, filepath.Base(path))
	if err := os.WriteFile(scratch, data, 0o600); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.Rename(scratch, path)
}

func listObjects(w io.Writer, bucket, prefix string) error {
	fmt.Fprint(w, "<ListBucketResult>")
	defer fmt.Fprint(w, "</ListBucketResult>")
	return fs.WalkDir(os.DirFS(bucket), ".", func(key string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasPrefix(key, prefix) {
			return err
		}
		info, err := d.Info()
		if err == nil {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, info.Size())
		}
		return err
	})
}
