package conformance

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// TestList: each listed difference has a reason, and none is forbidden.
func TestList(t *testing.T) {
	if err := checkList(differences); err != nil {
		t.Error(err)
	}
}

func checkList(list []difference) (err error) {
	seen := map[[2]string]bool{}
	for _, d := range list {
		if fault := d.check(); fault != nil {
			err = errors.Join(err, fmt.Errorf("%q: %w", d.cases, fault))
		}
		for _, c := range d.cases {
			for _, p := range d.paths {
				if seen[[2]string{c, p}] {
					err = errors.Join(err, fmt.Errorf("%q is listed twice for %s", c, p))
				}
				seen[[2]string{c, p}] = true
			}
		}
	}
	return err
}

func (d *difference) check() error {
	if (d.harmless == "") == (d.needsPrivileges == "") {
		return errors.New("it needs one reason")
	}
	if len(d.cases) == 0 || len(d.paths) == 0 || len(d.outcomes) == 0 {
		return errors.New("it needs cases, paths and outcomes")
	}
	for _, o := range d.outcomes {
		if slices.Contains(forbidden, o) {
			return fmt.Errorf("no reason excuses %q", o)
		}
	}
	for _, name := range d.paths {
		if p := pathNamed(name); p == nil || p.kernel {
			return fmt.Errorf("%q is no path of meshswarm", name)
		}
	}
	for _, name := range d.cases {
		c := caseNamed(name)
		if c == nil {
			return fmt.Errorf("%q is no case", name)
		}
		if slices.Contains(d.outcomes, c.kernel) || c.kernel != caseNamed(d.cases[0]).kernel {
			return errors.New("its cases need the same outcome on the kernel, and that is no difference")
		}
	}
	return nil
}

func caseNamed(name string) *socketCase {
	if i := slices.IndexFunc(cases, func(c socketCase) bool { return c.name == name }); i >= 0 {
		return &cases[i]
	}
	return nil
}

func TestListRefusesFaults(t *testing.T) {
	valid := difference{
		cases: []string{"The task resets"}, paths: []string{egress}, outcomes: []outcome{timeout},
		harmless: "A reason.",
	}
	if err := checkList([]difference{valid}); err != nil {
		t.Fatal(err)
	}
	if checkList([]difference{valid, valid}) == nil {
		t.Error("a difference may be listed twice")
	}
	for name, spoil := range map[string]func(*difference){
		"the wrong socket":     func(d *difference) { d.outcomes = []outcome{timeout, wrongSocket} },
		"a cut transfer":       func(d *difference) { d.outcomes = []outcome{looksComplete} },
		"a dead peer":          func(d *difference) { d.outcomes = []outcome{deadPeerLives} },
		"a neighbor":           func(d *difference) { d.outcomes = []outcome{neighbor} },
		"the kernel's outcome": func(d *difference) { d.outcomes = []outcome{reset} },
		"the kernel's path":    func(d *difference) { d.paths = []string{kernelInbound} },
		"an unknown case":      func(d *difference) { d.cases = []string{"The task sings"} },
		"no reason":            func(d *difference) { d.harmless = "" },
	} {
		d := valid
		spoil(&d)
		if checkList([]difference{d}) == nil {
			t.Errorf("%s may be listed", name)
		}
	}
}

const manualPage = "docs/reference/sockets.md"

// TestManual: the manual has the list of differences, and the cases that have none.
func TestManual(t *testing.T) {
	sections := map[string]string{"Differences": differencesTable(), "Cases without a difference": equalTable()}
	for heading, want := range sections {
		if updatetest.Requested(t).Results {
			if err := lab.PutSection(manualPage, heading, "\n"+want); err != nil {
				t.Fatal(err)
			}
		}
		page, err := os.ReadFile(manualPage)
		if err != nil {
			t.Fatal(err)
		}
		_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		if diff := cmp.Diff(strings.TrimSpace(want), strings.TrimSpace(section)); diff != "" {
			t.Errorf("%s in %s (-want +got); %s:\n%s", heading, manualPage, updatetest.Hint, diff)
		}
	}
}

func differencesTable() string {
	table := "| Case | Paths | Kernel | meshswarm | Why |\n|---|---|---|---|---|\n"
	for _, d := range differences {
		var ours []string
		for _, o := range d.outcomes {
			ours = append(ours, string(o))
		}
		result := strings.Join(ours, ", or ")
		if d.sometimes {
			result += " (not always)"
		}
		why := "Harmless. " + d.harmless
		if d.harmless == "" {
			why = "Needs privileges. " + d.needsPrivileges
		}
		table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n",
			strings.Join(d.cases, "<br>"), pathsText(d.paths), caseNamed(d.cases[0]).kernel, result, why)
	}
	return table
}

// pathsText names a whole group of paths with one word.
func pathsText(names []string) string {
	return strings.NewReplacer(
		strings.Join(betweenTasks, ", "), "between tasks",
		strings.Join(ports, ", "), "ports",
		strings.Join(sites, ", "), "sites",
	).Replace(strings.Join(names, ", "))
}

func equalTable() string {
	table := "| Case | Result |\n|---|---|\n"
	for _, c := range cases {
		if !slices.ContainsFunc(differences, func(d difference) bool { return slices.Contains(d.cases, c.name) }) {
			table += fmt.Sprintf("| %s | %s |\n", c.name, c.kernel)
		}
	}
	return table
}
