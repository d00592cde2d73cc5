package main

import (
	"cmp"
	_ "embed"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/meshswarm/meshswarm/internal/pointer"
)

// release is the version of this tree. One that ends in "-dev" is on the way to that release.
//
//go:embed VERSION
var release string

// version, if the linker sets it, overrides the version that buildVersion derives.
var version = ""

// buildVersion is the release, and between releases also the commit, however the program was built.
func buildVersion() string {
	info, _ := debug.ReadBuildInfo()
	return cmp.Or(version, withCommit(strings.TrimSpace(release), pointer.Value(info).Main.Version))
}

// withCommit adds the commit in a module's pseudo-version to a release that is not finished.
func withCommit(release, module string) string {
	found := regexp.MustCompile(`-([0-9a-f]{7})[0-9a-f]{5}(\+dirty)?$`).FindStringSubmatch(module)
	if found == nil || !strings.HasSuffix(release, "-dev") {
		return release
	}
	return release + "+" + found[1] + strings.Replace(found[2], "+", ".", 1)
}
