package projectfiles

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Origin is what git made of a file when it was sent. A later checkout cannot tell: it may lack the file, .git or the
// .gitignore of that time.
type Origin string

// The origins. The stored seeds of 0.5 and those of images have none.
const (
	// Tracked is also the origin of the files of a project without git, unless a .gitignore lists them.
	Tracked   Origin = "tracked"
	Untracked Origin = "untracked"
	Ignored   Origin = "ignored"
)

// Marks are what a seed says about an entry besides its content. In an archive they are PAX records.
type Marks struct {
	Origin Origin `json:"origin,omitempty"`
	// Group is set if a .gitignore lists the entry, or a directory above it. It is a directory, a slash, and a pattern
	// for the names in that directory: ./dist or media/*. A group in which tasks have written gets no new entries.
	Group string `json:"group,omitempty"`
	// Carried is set for a leftover: the checkout lacked it, so it was taken from the version before.
	Carried bool `json:"carried,omitempty"`
	// Mounted is set if the volume gets the entry although tasks have written in its group, usually because something
	// is mounted from it or on it.
	Mounted bool `json:"mounted,omitempty"`
	// NeverAdded is all that a stored seed of 0.5 says. It marks what git ignores, and the names of databases.
	NeverAdded bool `json:"never_added,omitempty"`
	// Terms are set only for the entry Top.
	Terms Terms `json:"terms,omitzero"`
}

// Terms apply to a whole seed.
type Terms struct {
	// TrackedOnly is set for a volume that started empty, and so receives only what git tracks.
	TrackedOnly bool `json:"tracked_only,omitempty"`
	// Incomplete is set if the volume may have leftovers that could not be carried. Otherwise, a seed lacks an
	// untracked file only if a user has asked for its removal, or is rolling back to the time before it was sent.
	Incomplete bool `json:"incomplete,omitempty"`
	// Removed has the ShortName of each untracked file that must not stay as a leftover, because a user has had it
	// removed, or git has tracked it since. The names are separated by spaces, the latest first.
	Removed string `json:"removed,omitempty"`
	// Round tells seeds with the same files apart, so that a node merges them again.
	Round int `json:"round,omitempty"`
}

// IsTracked reports whether every checkout has the entry, so that its absence means that it was removed.
func (m Marks) IsTracked() bool { return m.Origin == Tracked || (m.Origin == "" && !m.NeverAdded) }

// ShortName stands for a path in long lists.
func ShortName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// ShortNames is a set of paths, by their ShortName.
type ShortNames map[string]bool

// ParseShortNames reads a list with spaces.
func ParseShortNames(list string) ShortNames {
	set := ShortNames{}
	for name := range strings.FieldsSeq(list) {
		set[name] = true
	}
	return set
}

// Has reports whether a path is in the set.
func (s ShortNames) Has(name string) bool { return len(s) > 0 && s[ShortName(name)] }

const recordPrefix = "MESHSWARM."

// MarksOf returns the marks in a header.
func MarksOf(h *tar.Header) Marks {
	get := func(key string) string { return h.PAXRecords[recordPrefix+key] }
	round, _ := strconv.Atoi(get("round")) // most seeds have none
	return Marks{
		Origin:     Origin(get("origin")),
		Group:      get("group"),
		Carried:    get("carried") != "",
		Mounted:    get("mounted") != "",
		NeverAdded: get("never-added") != "",
		Terms: Terms{
			TrackedOnly: get("tracked-only") != "",
			Incomplete:  get("incomplete") != "",
			Removed:     get("removed"),
			Round:       round,
		},
	}
}

// Mark replaces the marks in a header.
func Mark(h *tar.Header, m Marks) {
	h.PAXRecords = nil
	set := func(key, value string, isSet bool) {
		if !isSet {
			return
		}
		if h.PAXRecords == nil {
			h.PAXRecords = map[string]string{}
		}
		h.PAXRecords[recordPrefix+key] = value
	}
	// A record takes 1 KiB, so the usual origin is implied by the entry Top, which always has it.
	set("origin", string(m.Origin), m.Origin != "" && (m.Origin != Tracked || h.Name == Top))
	set("group", m.Group, m.Group != "")
	set("carried", "true", m.Carried)
	set("mounted", "true", m.Mounted)
	set("never-added", "true", m.NeverAdded)
	set("tracked-only", "true", m.Terms.TrackedOnly)
	set("incomplete", "true", m.Terms.Incomplete)
	set("removed", m.Terms.Removed, m.Terms.Removed != "")
	set("round", strconv.Itoa(m.Terms.Round), m.Terms.Round != 0)
}

// HasOrigins reports whether a seed records the origins of its entries.
func (f Files) HasOrigins() bool { return f[Top].Origin != "" }

// SameContent reports whether two trees have the same names, contents and modes.
func (f Files) SameContent(other Files) bool {
	return maps.EqualFunc(f, other, func(a, b Entry) bool { return a.SameContent(b) && a.Mode == b.Mode })
}

// HasGroups reports whether a tree has ignored entries.
func (f Files) HasGroups() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(f)), func(e Entry) bool { return e.Origin == Ignored })
}
