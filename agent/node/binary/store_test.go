//go:build linux

package binary

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func script(version string) (text, sum string) {
	text = fmt.Sprintf("#!/bin/sh\necho '{\"Version\": %q}'\n", version)
	return text, fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
}

// newStore returns the programs of a node that runs the installed version "old", without any package manager.
func newStore(t *testing.T) *Store {
	t.Helper()
	t.Setenv("PATH", t.TempDir())
	dir := t.TempDir()
	s := &Store{Dir: dir + "/programs", Installed: t.TempDir() + "/meshswarm", Running: dir + "/exe"}
	text, _ := script("old")
	if err := errors.Join(os.WriteFile(s.Installed, []byte(text), 0o750), os.Link(s.Installed, s.Running)); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *Store) stage(t *testing.T, sum string) (path, version string, err error) {
	path, err = s.Stage(t.Context(), sum, func(v Version) error {
		version = v.Version
		if version == "unfit" {
			return errors.New("unfit")
		}
		return nil
	})
	return path, version, err
}

func (s *Store) wantOnlyInstalled(t *testing.T) {
	t.Helper()
	if all, _ := os.ReadDir(filepath.Dir(s.Installed)); len(all) != 1 {
		t.Errorf("beside the installed program: %v", all)
	}
}

func TestStageAndGoBack(t *testing.T) {
	s := newStore(t)
	_, old := script("old")
	text, sum := script("new")
	if err := s.Receive(sum, strings.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ sum, version string }{{sum, "new"}, {old, "old"}} {
		path, version, err := s.stage(t, step.sum)
		if err != nil || version != step.version {
			t.Fatalf("%s: %v", version, err)
		}
		if info, _ := os.Stat(path); info.Mode() != 0o750 || path == s.Installed {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		if err := os.Rename(path, s.Installed); err != nil {
			t.Fatal(err)
		}
		if got, err := s.InstalledSum(); got != step.sum {
			t.Errorf("installed: %s, %v", got, err)
		}
	}
	if path, _, err := s.stage(t, ""); err != nil || path != s.Installed {
		t.Errorf("the installed program is staged as %s: %v", path, err)
	}
	if err := s.Clear(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.stage(t, sum); !errors.Is(err, ErrUnknown) {
		t.Errorf("after Clear: %v", err)
	}
}

func TestOnlyTheNamedProgramRuns(t *testing.T) {
	s := newStore(t)
	text, sum := script("new")
	for name, c := range map[string]struct{ sum, text string }{
		"changed": {sum, text + "\n"}, "cut": {sum, text[:20]}, "no sum": {"", text}, "a path": {"../exe", text},
	} {
		if err := s.Receive(c.sum, strings.NewReader(c.text)); !errors.Is(err, ErrChecksum) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(s.Dir); err == nil {
			t.Errorf("%s: something was kept", name)
		}
	}
	for _, sum := range []string{sum, "../exe"} {
		if path, _, err := s.stage(t, sum); err == nil {
			t.Errorf("%s is staged as %s", sum, path)
		}
	}
	s.wantOnlyInstalled(t)
}

func TestUnfitProgramLeavesNothing(t *testing.T) {
	unfit, _ := script("unfit")
	for text, want := range map[string]string{
		unfit: "unfit", "no program": "does not run here", "#!/bin/sh\n": "not meshswarm",
	} {
		s := newStore(t)
		sum := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
		if err := s.Receive(sum, strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := s.stage(t, sum); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
		s.wantOnlyInstalled(t)
	}
}

func TestRPMGetsNoDatabase(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	const rpm = "#!/bin/sh\n[ \"$1\" = --eval ] && echo \"$0.db\" || : >\"$0.db\"\n"
	if err := os.WriteFile(filepath.Join(dir, "rpm"), []byte(rpm), 0o700); err != nil {
		t.Fatal(err)
	}
	got := PackageManager(t.Context(), "/usr/bin/meshswarm")
	if _, err := os.Stat(filepath.Join(dir, "rpm.db")); got != "" || err == nil {
		t.Errorf("the package manager is %q; its database: %v", got, err)
	}
}

func TestPackageIsNotReplaced(t *testing.T) {
	const owns = "#!/bin/sh\necho /\n"
	for tool, want := range map[string]string{"dpkg": "sudo apt install", "rpm": "sudo dnf install"} {
		s := newStore(t)
		text, sum := script("new")
		if err := errors.Join(os.WriteFile(filepath.Join(os.Getenv("PATH"), tool), []byte(owns), 0o700),
			s.Receive(sum, strings.NewReader(text))); err != nil {
			t.Fatal(err)
		}
		if _, _, err := s.stage(t, sum); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", tool, err)
		}
		s.wantOnlyInstalled(t)
		if in := s.Inspect(t.Context()); in.NotReloadable != "" {
			t.Errorf("%s: the package's program cannot be loaded: %s", tool, in.NotReloadable)
		}
	}
}

func TestCapNames(t *testing.T) {
	if got := capNames(1<<10 | 1<<13 | 1<<39); got != "cap_net_bind_service,cap_net_raw,39" {
		t.Error(got)
	}
}

// Two commands may send the same program at once.
func TestReceiveTwice(t *testing.T) {
	s := newStore(t)
	text, sum := script("new")
	r, w := io.Pipe()
	slow := make(chan error, 1)
	go func() { slow <- s.Receive(sum, r) }()
	_, _ = io.WriteString(w, text)
	if err := errors.Join(s.Receive(sum, strings.NewReader(text)), w.Close(), <-slow); err != nil {
		t.Fatal(err)
	}
	if _, old := script("old"); s.Runs(sum) || !s.Runs(old) || !s.Runs("") {
		t.Error("the old program does not count as the one that runs")
	}
}
