package snapshot

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// smallDisk returns a file system of 24 MiB in a process that has a mount namespace of its own. In the test's first
// process it runs that one, and returns "".
func smallDisk(t *testing.T) string {
	const variable = "SNAPSHOT_TEST_DISK"
	if dir := os.Getenv(variable); dir != "" {
		check(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"))
		t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
		return dir
	}
	unshare := []string{"--mount"}
	if os.Getuid() != 0 {
		unshare = append(unshare, "--user", "--map-root-user")
	}
	if out, err := exec.Command("unshare", append(unshare, "true")...).CombinedOutput(); err != nil {
		skiptest.Lacks(t, "this account cannot make a mount namespace: %v %s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshare, os.Args[0], "-test.run=^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), variable+"="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return ""
}

// TestFullDisk: whether snapshots or other files fill a disk, the good snapshot stays, and the next that fits is taken.
func TestFullDisk(t *testing.T) {
	disk := smallDisk(t)
	if disk == "" {
		return
	}
	source, seeds := newDir(t), make([]uint64, 26<<20/BlockSize)
	for i := range seeds {
		seeds[i] = uint64(i)
	}
	small, large := database(1), database(seeds...)
	take := func(r *Repository, m *model) (Header, error) {
		if r.isOffSite() {
			h := commit(t, source, m, header(1, noon))
			_, err := Copy(t.Context(), r, source, h.ID)
			return h, err
		}
		w, err := r.NewWriter(t.Context(), "")
		if err != nil {
			return Header{}, err
		}
		defer w.Close()
		if err := Restore(t.Context(), source, commit(t, source, m, header(1, noon)).ID, nil, w); err != nil {
			return Header{}, err
		}
		return w.Commit(header(1, noon))
	}
	for _, r := range []*Repository{OpenDir(disk+"/node", "set"), offSiteIn(t, disk).Open("set")} {
		good, err := take(r, small)
		check(t, err)
		fails := func(m *model) {
			t.Helper()
			if _, err := take(r, m); !errors.Is(err, syscall.ENOSPC) || !slices.Equal(ids(t, r), []string{good.ID}) {
				t.Fatalf("got %v, and the snapshots %v", err, ids(t, r))
			}
			if !r.isOffSite() { // as the holder does after a failure
				check(t, r.Prune(t.Context(), Retention{Now: noon}))
			}
			wantRestored(t, r, good.ID, small)
		}
		fails(large)
		if size := packBytes(t, r); size > 2*BlockSize {
			t.Errorf("a snapshot that did not fit has left %d bytes", size)
		}
		if err := os.WriteFile(disk+"/other", make([]byte, 24<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		fails(database(1000))
		check(t, os.Remove(disk+"/other"))
		h, err := take(r, database(1000))
		check(t, err)
		wantRestored(t, r, h.ID, database(1000))
	}
}

// BenchmarkMillionFiles reports the peak memory of the process, so run it alone. It takes a snapshot of a million small
// files, and copies that off-site.
func BenchmarkMillionFiles(b *testing.B) {
	for b.Loop() {
		r, offSite := newDir(b), offSiteIn(b, b.TempDir()).Open("set")
		w, err := r.NewWriter(b.Context(), "")
		check(b, err)
		err = w.Entry(&Entry{Path: "v", Type: Dir})
		for i := 0; i < 1_000_000 && err == nil; i++ {
			name := fmt.Sprintf("v/%08d", i)
			err = errors.Join(w.Entry(&Entry{Path: name, Type: File, Size: 10}), w.Block(0, []byte(name)))
		}
		check(b, errors.Join(err, w.End()))
		h, err := w.Commit(header(1, noon))
		check(b, err)
		w.Close()
		copyTo(b, offSite, r, h.ID)
		keep := Retention{Epoch: 1, Now: noon}
		check(b, errors.Join(r.Prune(b.Context(), keep), offSite.Prune(b.Context(), keep)))
		var usage syscall.Rusage
		check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		b.ReportMetric(float64(usage.Maxrss)/1024, "peak-MiB")
		runtime.KeepAlive(r)
	}
}
