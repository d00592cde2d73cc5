package slim

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A package that is missing from the list would be used without its initialization.
func TestNeeds(t *testing.T) {
	list := exec.Command("go", "list", "-deps")
	for _, args := range [][]string{{"/dev/init"}, {"/dev/secret-env"}, {"", "shim", "DIR"}, {"", "sandbox"}} {
		list.Args = append(list.Args, module+runner(args))
	}
	list.Env = append(list.Environ(), "GOOS=linux")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	imported := slices.DeleteFunc(strings.Fields(string(out)), isStandard)
	if diff := cmp.Diff(slices.Sorted(slices.Values(needs)), slices.Sorted(slices.Values(imported))); diff != "" {
		t.Errorf("needs (-) differs from what the processes import (+):\n%s", diff)
	}
}

func TestOtherProcessesSkipNothing(t *testing.T) {
	for _, args := range [][]string{
		nil, {"meshswarm"}, {"meshswarm", "up"}, {"meshswarm", "shim"}, {"meshswarm", "logs", "sandbox"},
		{"meshswarm", "copier", "DIR"}, {"runsc", "--root", "DIR"},
	} {
		if last := runner(args); last != "" {
			t.Errorf("%q skips the packages before %s", args, last)
		}
	}
}
