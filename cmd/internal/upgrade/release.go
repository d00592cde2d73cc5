package upgrade

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/node/binary"
)

// The files of a release, as `make dist` writes them.
const (
	releaseSums    = "SHA256SUMS"
	releaseProgram = "meshswarm-linux-" // and the architecture
)

// Binary is a file that nodes are to run.
type Binary struct{ Path, Sum string }

// ReadBinaries returns the binary in a file, or the binaries in a release's directory, by architecture. flag is the
// name of the flag that gave the path, for errors.
func ReadBinaries(flag, to string) (map[string]Binary, error) {
	info, err := os.Stat(to)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: name a meshswarm binary, or the directory of a release", flag, err)
	}
	programs := map[string]Binary{}
	if !info.IsDir() {
		return programs, addProgram(programs, to, "")
	}
	sums, err := os.ReadFile(filepath.Join(to, releaseSums))
	if err != nil {
		return nil, fmt.Errorf("%s is not the directory of a release: %w", to, err)
	}
	for line := range strings.Lines(string(sums)) {
		words := strings.Fields(line)
		if len(words) != 2 {
			continue
		}
		name := filepath.Base(strings.TrimPrefix(words[1], "*")) // the mark of sha256sum --binary
		if _, err := os.Stat(filepath.Join(to, name)); err != nil || !strings.HasPrefix(name, releaseProgram) {
			continue // a copy of a release need not have all architectures
		}
		if err := addProgram(programs, filepath.Join(to, name), words[0]); err != nil {
			return nil, err
		}
	}
	if len(programs) == 0 {
		return nil, fmt.Errorf("%s has no file %s… that its %s names", to, releaseProgram, releaseSums)
	}
	return programs, nil
}

// addProgram checks a file, against a sum unless that is empty. It does not run it: it may be for another machine.
func addProgram(programs map[string]Binary, path, want string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	notOurs := fmt.Errorf("%s is not a meshswarm binary, or is incomplete: name the file %sARCH of a release, or its "+
		"directory; a package is installed on each machine, before `meshswarm upgrade` without --to",
		path, releaseProgram)
	if !info.Mode().IsRegular() || info.Size() > binary.MaxSize {
		return notOurs
	}
	sum, err := binary.Sum(path)
	if err != nil {
		return err
	}
	if want != "" && !strings.EqualFold(sum, want) {
		return fmt.Errorf("%s does not match the checksum in %s: download the release again", path, releaseSums)
	}
	build, err := buildinfo.ReadFile(path)
	if err != nil || !strings.Contains(build.Path, "/cmd/meshswarm") {
		return notOurs
	}
	settings := map[string]string{}
	for _, s := range build.Settings {
		settings[s.Key] = s.Value
	}
	if settings["GOOS"] != "linux" || slices.Contains(strings.Split(settings["-tags"], ","), "laptop") {
		return fmt.Errorf("%s is the command line for a laptop, and has no node: name the file %sARCH of a release, "+
			"or its directory", path, releaseProgram)
	}
	programs[settings["GOARCH"]] = Binary{path, sum}
	return nil
}
