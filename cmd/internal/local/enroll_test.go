package local

import (
	"strings"
	"testing"
)

// FuzzKills also checks logind's rules: an exclusion wins over the list of accounts, and that over the switch.
func FuzzKills(f *testing.F) {
	for settings, want := range map[string]bool{
		"":                                  false,
		"KillUserProcesses=no\n":            false,
		"NAutoVTs=6\nKillUserProcesses=yes": true,
		"KillUserProcesses=no\nKillOnlyUsers=bob ada\n": true,
		"KillUserProcesses=yes\nKillOnlyUsers=bob\n":    false,
		"KillOnlyUsers=ada\nKillExcludeUsers=ada\n":     false,
	} {
		f.Add(settings)
		if kills(settings, "ada") != want {
			f.Errorf("%q: want %v", settings, want)
		}
	}
	f.Fuzz(func(t *testing.T, settings string) {
		if kills(settings+"\nKillExcludeUsers=ada", "ada") {
			t.Error("an excluded account is killed")
		}
	})
}

func TestEnrollRefusesFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--join one": "--join is not for", "--token-file -": "--token-file is not for", "--help": "help",
		"--label a=b ssh://two": "name the machines first", "--data-path-port 70000": "write a port",
	} {
		e := enrolment{Up: strings.Fields(args + " --data-dir " + t.TempDir())}
		if err := e.parseUp(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
