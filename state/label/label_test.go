package label

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/meshswarm/meshswarm/state/feature"
)

var shield, ducks = new(feature.Feature), new(feature.Feature)

var table = Table{
	{Key: "a.shield", On: Service, Containers: Passed, Syntax: Boolean, Needs: shield},
	{Key: "a.shield.", Suffix: "PORT", On: Service, Syntax: Parsed(strconv.Atoi), Needs: shield},
	{Key: "a.habits", On: Service, Syntax: Any, Needs: feature.Base, Items: map[string]*feature.Feature{"duck": ducks}},
	{Key: "a.role", On: Node, Syntax: OneOf("edge"), Needs: feature.Base},
}

func TestOf(t *testing.T) {
	for key, want := range map[string]string{
		"a.shield": "a.shield", "a.shield.80": "a.shield.PORT", "a.shielded": "", "a.role.x": "", "team": "", "": "",
	} {
		if got := table.Of(key).Name(); got != want {
			t.Errorf("Of(%q) is the row %q, want %q", key, got, want)
		}
	}
}

func TestPick(t *testing.T) {
	labels := map[string]string{"a.shield.80": "1", "a.role": "edge", "team": "shop"}
	got := table.Pick(labels, func(r *Row) bool { return r.IsOn(Service) })
	if want := (map[string]string{"a.shield.80": "1"}); !maps.Equal(got, want) {
		t.Errorf("the labels of services in %v are %v, want %v", labels, got, want)
	}
}

func TestFeatures(t *testing.T) {
	for _, c := range []struct {
		name, key, value string
		want             []*feature.Feature
	}{
		{"a user's label", "team", "shop", nil},
		{"a label", "a.shield", "false", []*feature.Feature{shield}},
		{"a label without a value", "a.shield", "", nil},
		{"a family", "a.shield.80", "1", []*feature.Feature{shield}},
		{"other items", "a.habits", "names,peers", nil},
		{"an item after a comma", "a.habits", "names,duck", []*feature.Feature{ducks}},
		{"an item after a space", "a.habits", "names duck", []*feature.Feature{ducks}},
	} {
		if got := table.Of(c.key).Features(c.value); !slices.Equal(got, c.want) {
			t.Errorf("%s: %s=%s asks for %#v, want %#v", c.name, c.key, c.value, got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		on               Objects
		key, value, want string
	}{
		{Service, "a.shield", "true", "<nil>"},
		{Service, "a.shield", "yes", `a.shield="yes": must be "true" or "false"`},
		{Container, "a.shield", "yes", `a.shield="yes": must be "true" or "false"`},
		{Service, "a.shield.80", "x", `a.shield.80: strconv.Atoi: parsing "x": invalid syntax`},
		{Container, "a.shield.80", "x", "<nil>"},
		{Node, "a.role", "", `a.role="": must be "edge"`},
		{Node, "team", "shop", "<nil>"},
	} {
		if got := fmt.Sprint(table.Check(c.on, map[string]string{c.key: c.value})); got != c.want {
			t.Errorf("checking %s=%q on objects %b gives %s, want %s", c.key, c.value, c.on, got, c.want)
		}
	}
}
