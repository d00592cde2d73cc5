package commands

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/linktest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// volume is the name of the volume in each bucket, and of its set.
const volume = "uploads"

// setting returns a value from the file that describes an off-site store.
func setting(file, name string) string {
	return regexp.MustCompile(`(?m)^` + name + `=(.*)`).FindStringSubmatch(file)[1]
}

// backUp takes a snapshot of files, and uploads it and applies the retention, as a volume's holder does.
func backUp(b *testing.B, file string, files fstest.MapFS) {
	local := snapshot.OpenDir(b.TempDir(), volume)
	w, err := local.NewWriter(b.Context(), "")
	check(b, err)
	defer w.Close()

	check(b, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return w.Entry(&snapshot.Entry{Path: path.Join(volume, name), Type: snapshot.Dir, Mode: 0o755})
		}
		return writeFile(w, path.Join(volume, name), files[name].Data)
	}))
	check(b, w.End())
	header, err := w.Commit(snapshot.Header{Epoch: 1, Time: time.Now(), Volumes: []snapshot.Volume{{Name: volume}}})
	check(b, err)

	store, err := snapshot.ParseOffSite([]byte(file))
	check(b, err)
	offSite, err := snapshot.OpenGrant(store.Grant(volume, snapshot.OwnKey), volume)
	check(b, err)
	_, err = snapshot.Copy(b.Context(), offSite, local, header.ID)
	check(b, err)
	check(b, offSite.Prune(b.Context(), snapshot.Retention{Epoch: 1, Now: time.Now()}))
}

func writeFile(sink snapshot.Sink, name string, data []byte) error {
	entry := &snapshot.Entry{Path: name, Type: snapshot.File, Mode: 0o644, Size: int64(len(data))}
	if err := sink.Entry(entry); err != nil {
		return err
	}

	for i, block := range slices.Collect(slices.Chunk(data, snapshot.BlockSize)) {
		if err := sink.Block(int64(i), block); err != nil {
			return err
		}
	}
	return nil
}

// restic returns the beginning of a restic command for a repository in the same bucket as an off-site store.
func restic(file string) string {
	const command = "AWS_ACCESS_KEY_ID='%s' AWS_SECRET_ACCESS_KEY='%s' RESTIC_PASSWORD=secret " +
		"restic --no-cache --repo s3:%s/%s/restic "
	return fmt.Sprintf(command, setting(file, "access-key-id"), setting(file, "secret-access-key"),
		setting(file, "endpoint"), setting(file, "bucket"))
}

func backUpWithRestic(b *testing.B, file string, files fs.FS) {
	dir := b.TempDir()
	check(b, os.CopyFS(dir, files))

	script := "cd " + dir + "\n" + restic(file) + "init\n" + restic(file) + "backup ."
	if out, err := lab.Command("sh", nil, "-ec", script); err != nil {
		b.Fatalf("back up with restic: %v\n%s", err, out)
	}
}

// restoreFrom restores the volume on the server, over a link to the bucket, and returns the seconds that this took.
func (c *candidate) restoreFrom(b *testing.B, file string, link linktest.Config, want fstest.MapFS) float64 {
	bucketAddr := strings.TrimPrefix(setting(file, "endpoint"), "http://")
	listener := c.listen(b, "127.0.0.1:0")
	linktest.New(b, link).Forward(listener, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", bucketAddr)
	})
	file = strings.Replace(file, bucketAddr, listener.Addr().String(), 1)
	check(b, os.WriteFile(filepath.Join(c.server.Home, "outside.conf"), []byte(file), 0o644))

	start := time.Now()
	c.onServer(b, c.either("meshswarm volume restore "+volume+" --outside outside.conf --as restored",
		restic(file)+"restore latest --target restored"))
	took := time.Since(start)

	c.onServer(b, c.either("meshswarm volume export restored", "tar -c -C restored .")+" >/tmp/restored.tar")
	c.wantArchive(b, c.server.Path("/tmp/restored.tar"), want)
	c.onServer(b, c.either("meshswarm volume rm restored", "rm -r restored")+"; rm /tmp/restored.tar")
	return took.Seconds()
}

// measureRestore restores many small files from a distant bucket.
func measureRestore(b *testing.B, w *world) table {
	skiptest.Program(b, "restic", "restic")
	file, _ := snapshottest.S3(b)
	files := smallFiles(".")
	backUp(b, file, files)
	backUpWithRestic(b, file, files)

	link := linktest.Config{RTT: 100 * time.Millisecond}
	fast := &row{
		name: fmt.Sprintf("A restore of %d files from a bucket 100 ms away: time", smallFileCount()),
		unit: "s", peer: "restic", maxRatio: 0.7,
	}
	for _, c := range w.all {
		fast.add(c, c.restoreFrom(b, file, link, files))
	}

	// The last release is left out. It waits for round trips, and would take as long again.
	link.BitsPerSecond = laptopLink.BitsPerSecond
	slow := &row{name: "The same at 20 Mbit/s", unit: "s", peer: "restic"}
	for _, c := range []*candidate{w.all[current], w.all[peer]} {
		slow.add(c, c.restoreFrom(b, file, link, files))
	}
	return table{fast, slow}
}
