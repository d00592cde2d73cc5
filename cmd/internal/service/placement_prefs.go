package service

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// placementPrefs is --placement-pref: spread=LABEL, the most important first.
type placementPrefs []swarm.PlacementPreference

// Set implements value.
func (o *placementPrefs) Set(s string) error {
	strategy, over, ok := strings.Cut(s, "=")
	switch {
	case !ok || strategy == "" || over == "":
		return errors.New(`placement preference must be of the format "spread=node.labels.LABEL" or ` +
			`"spread=engine.labels.LABEL"`)
	case strategy != "spread":
		return fmt.Errorf("unsupported placement preference %s (only spread is supported)", strategy)
	}
	*o = append(*o, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: over}})
	return nil
}

func (o *placementPrefs) String() string {
	words := make([]string, len(*o))
	for i, p := range *o {
		words[i] = prefText(p)
	}
	return strings.Join(words, ", ")
}

// Type implements value.
func (*placementPrefs) Type() string { return "pref" }

func prefText(p swarm.PlacementPreference) string {
	return "spread=" + command.ValueOf(p.Spread).SpreadDescriptor
}

// changePrefs removes the preferences with the same text, and appends the new ones.
func changePrefs(list, add, remove []swarm.PlacementPreference) []swarm.PlacementPreference {
	list = slices.DeleteFunc(slices.Clone(list), func(p swarm.PlacementPreference) bool {
		return slices.ContainsFunc(remove, func(r swarm.PlacementPreference) bool { return prefText(r) == prefText(p) })
	})
	return append(list, add...)
}
