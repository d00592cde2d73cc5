package releasedtest

import (
	_ "embed"
	"fmt"
	"strings"
)

// Release is a released version.
type Release struct {
	// Commit is the abbreviated hash of the commit that was released.
	Commit string
	// Version is like "0.2.0", and Level is its state.Level.
	Version string
	Level   int
}

// Dir returns the name of the release's directories in testdata: "0.2" for 0.2.0, and "0.2.1" for 0.2.1.
func (r Release) Dir() string { return strings.TrimSuffix(r.Version, ".0") }

//go:embed releases.txt
var releases string

// Releases returns the lines of releases.txt, the oldest release first.
func Releases() []Release {
	var all []Release
	for line := range strings.Lines(releases) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var r Release
		if _, err := fmt.Sscan(line, &r.Commit, &r.Version, &r.Level); err != nil {
			panic(fmt.Sprintf("releases.txt has %q: %v", line, err))
		}
		all = append(all, r)
	}
	return all
}

// Last returns the newest release.
func Last() Release {
	all := Releases()
	return all[len(all)-1]
}
