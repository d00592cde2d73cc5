package releasedtest

import (
	_ "embed"
	"fmt"
	"strings"
)

// Release is a released version.
type Release struct {
	// Commit names the release's directories in testdata. Commits have no order.
	Commit string
	// Version is like "0.2.0", and Level is its state.Level.
	Version string
	Level   int
}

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
