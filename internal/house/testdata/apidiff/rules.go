package main

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// A release is a tree with its version.
type release struct {
	version string
	*tree
}

// checkBroken returns the problems with incompatible changes. The releases are in order, the oldest first.
//
// The list can only shrink, because an entry counts only for a break that the last release already had.
func checkBroken(current *tree, releases []release, listed []string) (problems []string) {
	last := releases[len(releases)-1]
	for _, change := range compare(last.tree, current).broken {
		problems = append(problems, fmt.Sprintf("breaks %s, which no list can excuse: %s", last.version, change))
	}
	used, unlisted := map[string]bool{}, map[string]string{}
	for _, old := range releases[:len(releases)-1] {
		released := allowedEntries(compare(old.tree, last.tree).broken)
		for _, change := range compare(old.tree, current).broken {
			entry := entryFor(change)
			switch {
			case !released[entry]:
				unlisted[entry] = fmt.Sprintf("breaks %s, which no list can excuse: %s", old.version, change)
			case slices.Contains(listed, entry):
				used[entry] = true
			default:
				unlisted[entry] = fmt.Sprintf("breaks %s, and is not in %s: %s", old.version, brokenList, change)
			}
		}
	}
	for _, entry := range slices.Sorted(maps.Keys(unlisted)) {
		problems = append(problems, unlisted[entry])
	}
	for _, entry := range listed {
		if !used[entry] {
			problems = append(problems, fmt.Sprintf("excuses nothing, so remove it from %s: %s", brokenList, entry))
		}
	}
	return problems
}

// ofMember matches a change of a field or method, like "dir/p.Type.Member: removed", and captures the type.
var ofMember = regexp.MustCompile(`^((?:\S+/)?\w+\.\w+)\.\w+[:,]`)

// allowedEntries returns the entries that can stand for released changes. A type with changed members may also be
// reported as a whole: apidiff does that if it has already paired the old type with another one.
func allowedEntries(changes []string) map[string]bool {
	allowed := map[string]bool{}
	for _, change := range changes {
		allowed[entryFor(change)] = true
		if match := ofMember.FindStringSubmatch(change); match != nil {
			allowed[match[1]+": changed"] = true
		}
	}
	return allowed
}

// checkAdded returns the problems with the names that are new since the last release.
func checkAdded(current *tree, last release, listed []string) (problems []string) {
	added := slices.DeleteFunc(compare(last.tree, current).added, current.isStored)
	for _, name := range added {
		if !slices.Contains(listed, name) {
			problems = append(problems, fmt.Sprintf("is new, and is not in %s: %s", addedList, name))
		}
	}
	for _, name := range listed {
		if !slices.Contains(added, name) {
			problems = append(problems, fmt.Sprintf("excuses nothing, so remove it from %s: %s", addedList, name))
		}
	}
	return problems
}
