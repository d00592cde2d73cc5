package shim

import (
	"io"
	"os"
	"path/filepath"
	"strings"
)

// sentryFailure returns why gVisor's kernel has ended by itself, or "" if it has not said so. It writes that to
// panicFile; gVisor's command line only notices that it is gone.
func (s *shim) sentryFailure() string {
	path := filepath.Join(s.dir, panicFile)
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, 512))
	first, _, _ := strings.Cut(strings.TrimSpace(string(start)), "\n")
	if first == "" {
		return ""
	}
	return "gVisor has failed: " + strings.ToValidUTF8(first, "") + " (all of it is in " + path + ")"
}
