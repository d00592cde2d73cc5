package compose

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// The kinds of handling in the table of keys. The code does not distinguish "translated" from "supported".
const (
	keySupported = "supported"
	keyWarning   = "warning"
	keyIgnored   = "ignored"
	keyRefused   = "refused"
)

// tableKey is a key, with the mapping that it belongs in, as the table's second column calls that.
type tableKey struct{ in, name string }

// ownKeys are the keys that the specification does not have.
var ownKeys = []tableKey{
	{"service", webKey}, {"service", copiesKey}, {"service volume", mountKey}, {"service secret", secretEnvKey},
	{"job", jobDeploy}, {"job", jobTimeout}, {"volume", clusterSpec}, {"top level", safeDeploysKey},
	{"service", backupKey}, {"service volume", backupKey}, {"service", egressKey}, {"top level", sleepKey},
	{"secret", certificateKey},
}

// TestKeysAreDocumented: the table in docs/reference/compose.md lists all keys and no others, with their handling.
func TestKeysAreDocumented(t *testing.T) {
	documented, actual := documentedKeys(t), handledKeys(t)
	for k, handling := range actual {
		if got, there := documented[k]; !there {
			t.Errorf("the table has no row for %s in %s, whose handling is %q", k.name, k.in, handling)
		} else if got != handling {
			t.Errorf("the table says %q for %s in %s, but its handling is %q", got, k.name, k.in, handling)
		}
	}
	for k := range documented {
		if actual[k] == "" {
			t.Errorf("the table has %s in %s, which is not a key", k.name, k.in)
		}
	}
	for _, name := range releasedtest.Literals(t, ".", regexp.MustCompile(`^x-[a-z_-]+$`)) {
		if !slices.ContainsFunc(ownKeys, func(k tableKey) bool { return k.name == name }) {
			t.Errorf("the code has the key %s: add it to ownKeys, and to the table", name)
		}
	}
}

// TestKeysOfLabelsAreDocumented: docs/reference/labels.md names the right key for the labels of x-copies and hooks.
func TestKeysOfLabelsAreDocumented(t *testing.T) {
	page := referencePage(t, "labels")
	for prefix, labels := range map[string]map[string]string{copiesKey + ".": copyKeys, "": hookLabels} {
		for key, label := range labels {
			row := fmt.Sprintf("(?m)^\\| `%s` .* \\| `%s`[^|]*\\|$", regexp.QuoteMeta(label), prefix+key)
			if !regexp.MustCompile(row).MatchString(page) {
				t.Errorf("the table does not say that %s%s sets %s", prefix, key, label)
			}
		}
	}
}

func referencePage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/" + name + ".md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// documentedKeys returns the handling of each key in the table.
func documentedKeys(t *testing.T) map[tableKey]string {
	_, table, _ := strings.Cut(referencePage(t, "compose"), "| key | in | handling | notes |\n|---|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	all := map[tableKey]string{}
	for row := range strings.Lines(table) {
		cells := strings.Split(strings.TrimPrefix(row, "| "), " | ")
		if len(cells) < 4 {
			t.Fatalf("this row lacks a column: %s", row)
		}
		for name := range strings.SplitSeq(cells[0], ", ") {
			k := tableKey{cells[1], strings.Trim(name, "`")}
			if all[k] != "" {
				t.Errorf("the table has %s in %s twice", k.name, k.in)
			}
			all[k] = strings.Replace(cells[2], "translated", keySupported, 1)
		}
	}
	return all
}

// handledKeys returns the handling of each key in the code.
func handledKeys(t *testing.T) map[tableKey]string {
	top := knownKeys()
	below := func(path ...string) []string {
		at := top
		for _, part := range path {
			at = at.below(part)
		}
		return slices.Collect(maps.Keys(at.named))
	}
	service := below("services", "*")
	job := slices.DeleteFunc(below("jobs", "*"), func(k string) bool { return slices.Contains(service, k) })
	all := map[tableKey]string{}
	for in, names := range map[string][]string{
		"top level":       below(),
		"service":         slices.Concat(service, slices.Collect(maps.Keys(serviceKeys)), []string{"cgroupns_mode"}),
		"service network": below("services", "*", "networks", "*"),
		"deploy":          below("services", "*", "deploy"),
		"build":           below("services", "*", "build"),
		"hook":            hookKeys,
		"job":             job,
		"triggers":        below("jobs", "*", "triggers"),
		"schedule":        below("jobs", "*", "triggers", "schedule", "[]"),
		"network":         below("networks", "*"),
		"volume":          below("volumes", "*"),
		"secret":          below("secrets", "*"),
		"config":          below("configs", "*"),
	} {
		for _, name := range names {
			if k := (tableKey{in, name}); all[k] == "" {
				all[k] = handlingOf(t, k)
			}
		}
	}
	for _, k := range ownKeys {
		all[k] = keySupported
	}
	return all
}

func handlingOf(t *testing.T, k tableKey) string {
	const service = "services:\n  a:\n    image: a\n    mem_limit: 1\n"
	support := map[string]map[string]keySupport{"top level": topKeys, "service": serviceKeys}[k.in][k.name]
	switch {
	case support.refuse != "":
		return keyRefused
	case support != keySupport{}:
		return keyWarning
	case k == tableKey{"top level", "version"}:
		return keyIgnored
	case k.in == "service":
		return observedHandling(t, service+"    %s\n", k.name)
	case k.in == "service network":
		return observedHandling(t, service+"    networks: {default: {%s}}\n", k.name)
	case k.in == "build":
		return observedHandling(t, service+"    build: {%s}\n", k.name)
	}
	return keySupported
}

// observedHandling loads a file with the key in place of %s, and compares the stack to the one without the key. It
// tries values of several types. If the key accepts none of them, the code examines its value, and so supports it.
func observedHandling(t *testing.T, file, key string) string {
	loadWith := func(entry string) (*Stack, error) {
		text := strings.NewReader(fmt.Sprintf(file, entry))
		return Load(t.Context(), Source{Files: []string{stdin}, Stdin: text, Stack: "shop"})
	}
	without, err := loadWith("")
	if err != nil {
		t.Fatal(err)
	}
	handling := keySupported
	values := []string{"true", "false", "1", "always", "[/a]", "[a=b]", `["a:b"]`, `{a: "1"}`, "{watch: []}"}
	for _, value := range values {
		with, err := loadWith(key + ": " + value)
		switch {
		case err != nil && strings.Contains(err.Error(), "leave out "+key):
			return keyRefused
		case err != nil:
		case with.Services[0].Build != nil && len(with.Services[0].Build.Missing) > 0:
			return keyRefused
		case len(with.Notes) > 0:
			return keyWarning
		case !reflect.DeepEqual(with, without):
			return keySupported
		default:
			handling = keyIgnored
		}
	}
	return handling
}
