package state

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/label"
)

// TestEachLabelIsDecided: a row has all decisions that apply to its objects, and none that nothing would enforce.
// tools/house compares the rows with the sources and the manual.
func TestEachLabelIsDecided(t *testing.T) {
	for i, row := range Labels {
		for _, fault := range rowFaults(row) {
			t.Errorf("the row of %s %s; see docs/contributing/new-label.md", row.Name(), fault)
		}
		if first := Labels.Of(row.Key); first != &Labels[i] {
			t.Errorf("the row of %s is hidden by the earlier one of %s", row.Name(), first.Name())
		}
	}
}

func rowFaults(r label.Row) (faults []string) {
	ofServices := map[string]bool{
		"Containers": r.Containers != 0, "OneOff": r.OneOff != 0, "Protection": r.Protection != "",
		"Rollback": r.Rollback != 0,
	}
	isDecided := map[string]bool{
		"On": r.On != 0, "Syntax": r.Syntax != nil, "Needs": r.Needs != nil, "Deployer": r.Deployer != 0,
		"Viewer": r.Viewer != 0,
	}
	if r.IsOn(label.Service) {
		maps.Copy(isDecided, ofServices)
	}
	for _, name := range slices.Sorted(maps.Keys(isDecided)) {
		if !isDecided[name] {
			faults = append(faults, "leaves out "+name)
		}
	}

	hasOwnSyntax := r.Syntax != nil && !isSyntax(r, label.Any) && !isSyntax(r, label.Together)
	needsFeature := (r.Needs != nil && r.Needs != feature.Base) || len(r.Items) > 0
	const ofDeployers = label.Service | label.Container | label.Volume | label.Network | label.Secret | label.Config
	for fault, applies := range map[string]bool{
		"needs both a final dot and a Suffix": strings.HasSuffix(r.Key, ".") != (r.Suffix != ""),
		"has decisions that are for services": !r.IsOn(label.Service) && hasTrue(ofServices),
		"has a Syntax that nothing calls":     hasOwnSyntax && !r.IsOn(label.Service|label.Container|label.Node),
		"needs a feature that nothing checks": needsFeature && !r.IsOn(label.Service|label.Container|label.Swarm),
		"is ReadOnly, but not on the swarm":   r.Deployer == label.ReadOnly && r.On != label.Swarm,
		"is Allowed on objects of admins":     r.Deployer == label.Allowed && !r.IsOn(ofDeployers),
		"is Passed, but a family":             r.Containers == label.Passed && r.Suffix != "",
	} {
		if applies {
			faults = append(faults, fault)
		}
	}
	return faults
}

func hasTrue(m map[string]bool) bool { return slices.Contains(slices.Collect(maps.Values(m)), true) }

func isSyntax(r label.Row, s label.Syntax) bool {
	return reflect.ValueOf(r.Syntax).Pointer() == reflect.ValueOf(s).Pointer()
}

func TestRowFaultsAreFound(t *testing.T) {
	for name := range strings.FieldsSeq("On Syntax Needs Deployer Viewer Containers OneOff Protection Rollback") {
		row := *Labels.Of(LabelWeb)
		reflect.ValueOf(&row).Elem().FieldByName(name).SetZero()
		if got, want := rowFaults(row), "leaves out "+name; !slices.Contains(got, want) {
			t.Errorf("a row without %s has the faults %q, want %q", name, got, want)
		}
	}

	for want, spoil := range map[string]func(*label.Row){
		"needs both a final dot and a Suffix": func(r *label.Row) { r.Key += "." },
		"has decisions that are for services": func(r *label.Row) { r.OneOff = label.Kept },
		"has a Syntax that nothing calls":     func(r *label.Row) { r.Syntax = label.Boolean },
		"needs a feature that nothing checks": func(r *label.Row) { r.Needs = new(feature.Feature) },
		"is ReadOnly, but not on the swarm":   func(r *label.Row) { r.Deployer = label.ReadOnly },
		"is Allowed on objects of admins":     func(r *label.Row) { r.On = label.Node },
	} {
		row := *Labels.Of(LabelAddresses)
		spoil(&row)
		if got := rowFaults(row); !slices.Equal(got, []string{want}) {
			t.Errorf("a spoilt row has the faults %q, want %q", got, want)
		}
	}
}
