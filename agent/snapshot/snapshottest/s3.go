package snapshottest

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Key is a valid line with the key of an off-site store.
const Key = "key=MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"

// S3 runs rclone's S3 server, which checks signatures, until the test ends. It returns the text of a file that
// describes an off-site store there, and the directory that has the bucket's objects.
func S3(t testing.TB) (file, objects string) {
	t.Helper()
	help, _ := exec.Command("rclone", "serve", "s3", "--help").Output()
	if !bytes.Contains(help, []byte("--auth-key")) {
		skiptest.Lacks(t, "rclone 1.65 or later is not installed (scripts/tools.sh)")
	}
	dir := t.TempDir()
	objects = filepath.Join(dir, "buckets", "copies")
	if err := os.MkdirAll(objects, 0o755); err != nil {
		t.Fatal(err)
	}
	server := exec.Command("rclone", "serve", "s3", "--addr", "127.0.0.1:0", "--auth-key", "tester,very/secret+1",
		"--config", "", "--cache-dir", filepath.Join(dir, "cache"), filepath.Dir(objects))
	log, err := server.StderrPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	defer time.AfterFunc(2*time.Minute, func() { server.Process.Kill() }).Stop()
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if url := regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(lines.Text()); url != "" {
			go io.Copy(io.Discard, log)
			return Key + "endpoint=" + url + "\nbucket=copies\nprefix=swarm/one\naccess-key-id=tester\n" +
				"secret-access-key=very/secret+1\n", objects
		}
		t.Log(lines.Text())
	}
	t.Fatal("the S3 server did not start")
	return "", ""
}
