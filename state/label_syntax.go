package state

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/label"
)

// This file has what the rows of Labels need for their label.Syntax, besides the parsers of the labels' own topics.

const listsPaths = `list absolute paths, such as ["/srv/conf"]`

func equals(word string) func(string) bool {
	return func(value string) bool { return value == word }
}

func isNumber(value string) bool {
	_, err := strconv.ParseUint(value, 10, 64)
	return err == nil
}

func isDurationFrom(least time.Duration) func(string) bool {
	return func(value string) bool {
		d, err := time.ParseDuration(value)
		return err == nil && d >= least
	}
}

// isOwner reports whether a value is UID or UID:GID.
func isOwner(value string) bool {
	for _, id := range strings.SplitN(value, ":", 2) {
		if _, err := strconv.ParseUint(id, 10, 31); err != nil {
			return false
		}
	}
	return true
}

func isBesidePaths(value string) bool {
	_, ok := BesidePaths(map[string]string{LabelBesidePaths: value})
	return ok
}

func isProjectBinds(value string) bool {
	return ProjectBinds(map[string]string{LabelProjectBinds: value}) != nil
}

func checkHabits(key, value string) error {
	known := []Habit{HabitNames, HabitSlowStart, HabitPeers, HabitBinds}
	for _, name := range commaList(value) {
		if !slices.Contains(known, Habit(name)) {
			return fmt.Errorf("%s=%q: must be empty, or list some of %s, with commas", key, value, known)
		}
	}
	return nil
}

func checkHooks(key, value string) error {
	_, err := ParseHooks(map[string]string{key: value}, key)
	return err
}

func checkPublishAt(key, value string) error {
	if _, err := ParsePublishAt(value); err != nil {
		return fmt.Errorf("%s=%q: %w", key, value, err)
	}
	return nil
}

// checkMountBackup checks a label that begins with LabelMountBackup. Its target need not be among the spec's mounts,
// because images have volumes too.
func checkMountBackup(key, value string) error {
	target := strings.TrimPrefix(key, LabelMountBackup)
	isPath := path.IsAbs(target) || strings.HasPrefix(target, "{{")
	if !isPath || target != path.Clean(target) {
		return fmt.Errorf("%s: must end with a mount's path in the container, as in %s/media", key, LabelMountBackup)
	}
	return label.Boolean(key, value)
}
