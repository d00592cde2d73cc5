package project

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

var notInNames = lazyregexp.New(`[^a-zA-Z0-9_]+`)

// slug returns a path as a part of a name: data-pg for ./data/pg.
func slug(p string) string {
	p = strings.NewReplacer("..", "up", "~", "home").Replace(p)
	return cmp.Or(strings.Trim(notInNames.ReplaceAllString(p, "-"), "-"), "project")
}

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))[:8] }

// volumeName returns the name of a path's volume. It gets a suffix if something else has or wants the plain name.
func (a *adapter) volumeName(p string) string {
	name := a.Name + "_" + slug(p)
	longer := name + "-" + hash(p)
	if _, exists := a.volumes[longer]; exists {
		return longer
	}
	stands := a.volumes[name]
	if stands == p {
		return name
	}
	isTaken := stands != "" || slices.Contains(a.VolumeNames, name)
	hasPriorClaim := func(o *place) bool { return o.Path < p && slug(o.Path) == slug(p) }
	if isTaken || slices.ContainsFunc(a.places, hasPriorClaim) {
		return longer
	}
	return name
}

// secretName returns the name of the secret with a path's files. It is short enough for the suffix of its versions.
func (a *adapter) secretName(p string) string {
	return fmt.Sprintf("%.44s-%s", a.Name+"_"+slug(p), hash(a.Name+" "+p))
}

// emptySecretName returns the name of the secret that stands in for a missing path. It differs from secretName, so that
// later deploys do not take it for files that their checkout lacks.
func (a *adapter) emptySecretName(p string) string {
	return fmt.Sprintf("%.44s-%s", a.Name+"_"+slug(p), hash(a.Name+" "+p+"\x00"))
}

// seedName returns the name of the secret with the files that a path's volume starts with.
func (a *adapter) seedName(p string) string {
	return fmt.Sprintf("%.44s-%s", a.Name+"_"+slug(p), hash(a.Name+" "+p+"\x00seed"))
}
