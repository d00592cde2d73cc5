package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// unpack downloads packages with their dependencies and others alone, and unpacks them into one directory.
func unpack(ctx context.Context, debs, full string, packages, alone []string) error {
	names, err := closure(ctx, packages)
	if err != nil {
		return err
	}
	download := apt(ctx, "apt-get", slices.Concat([]string{"download", "-q"}, names, alone)...)
	download.Dir = debs
	if out, err := download.CombinedOutput(); err != nil {
		return fmt.Errorf("%s\napt-get download: %w: %s", lastLines(out), err, aptHint)
	}
	files, err := filepath.Glob(filepath.Join(debs, "*.deb"))
	if err != nil {
		return err
	}
	for _, f := range files {
		if out, err := exec.CommandContext(ctx, "dpkg-deb", "-x", f, full).CombinedOutput(); err != nil {
			return fmt.Errorf("dpkg-deb -x %s: %w\n%s", f, err, out)
		}
	}
	return nil
}

// closure returns packages and their dependencies.
func closure(ctx context.Context, packages []string) ([]string, error) {
	if _, err := exec.LookPath("apt-cache"); err != nil {
		return nil, errors.New("the example images are made from Debian packages: " +
			"this needs a Debian-like machine with apt")
	}
	args := append([]string{
		"depends", "--recurse", "--no-recommends", "--no-suggests", "--no-conflicts", "--no-breaks", "--no-replaces",
		"--no-enhances",
	}, packages...)
	out, err := apt(ctx, "apt-cache", args...).Output()
	if err != nil && os.Getuid() == 0 {
		// A new machine has no package lists yet.
		if out, err := exec.CommandContext(ctx, "apt-get", "update", "-q").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s\napt-get update: %w: %s", lastLines(out), err, aptHint)
		}
		out, err = apt(ctx, "apt-cache", args...).Output()
	}
	if err != nil {
		return nil, fmt.Errorf("apt-cache depends %s: %w: %s", strings.Join(packages, " "), err, aptHint)
	}
	// A package that is asked for by name is never needless.
	return slices.Compact(slices.Sorted(slices.Values(append(parseDepends(string(out)), packages...)))), nil
}

// apt returns a command of apt that ignores the machine's installed packages. It would otherwise prefer an installed
// version that is newer than the mirror's, and fail to download it.
func apt(ctx context.Context, program string, args ...string) *exec.Cmd {
	options := []string{"-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache="}
	return exec.CommandContext(ctx, program, append(options, args...)...)
}

// aptHint says what a user can do when apt fails.
const aptHint = "the example images are made from Debian packages: check the network, and run `apt-get update` as root"

// lastLines returns the end of a program's output: apt prints a line per package, and the reason last.
func lastLines(out []byte) []byte {
	const most = 5
	lines := bytes.Split(bytes.TrimSpace(out), []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-most):], []byte("\n"))
}

// parseDepends returns the package names in the output of apt-cache, which start in the first column. Names in angle
// brackets are virtual packages.
func parseDepends(tree string) []string {
	var names []string
	for line := range strings.Lines(tree) {
		name := strings.TrimRight(line, "\n")
		plain, _, _ := strings.Cut(name, ":")
		isPackage := name != "" && !strings.ContainsAny(name, " <|")
		if !isPackage || needless(plain) || slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
	}
	return names
}
