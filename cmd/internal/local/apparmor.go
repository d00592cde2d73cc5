package local

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/engine/apparmor"
)

// The files of the two AppArmor profiles. Each has its own, because they need different versions of AppArmor.
const (
	programProfileFile = "/etc/apparmor.d/meshswarm"
	taskProfileFile    = "/etc/apparmor.d/" + apparmor.Name
)

// appArmorCheck is the name of doctor's finding about the profile of tasks.
const appArmorCheck = "AppArmor"

// programProfile is a profile that lets a program use user namespaces, and restricts nothing. What the program executes
// keeps the profile, unless it has one of its own: so it also holds for the copies in the built-in engine's directory.
// The second name is the one that a new program has during an upgrade.
func programProfile(program string) string {
	dir, name := filepath.Split(program)
	if strings.HasPrefix(name, ".meshswarm.") { // `node add` has not installed it yet
		name = "meshswarm"
	}
	return fmt.Sprintf(`abi <abi/4.0>, profile meshswarm "%s{%s,.meshswarm.*}" flags=(unconfined) { userns, }`,
		dir, name)
}

// installProfile returns the command that loads a profile, now and at each boot.
func installProfile(profile, file string) string {
	return fmt.Sprintf("echo '%s' | sudo tee %s && sudo apparmor_parser -r %[2]s", profile, file)
}

// installProfiles returns the command that installs both the program's profile and the tasks' profile.
func installProfiles(program string) string {
	return installProfile(programProfile(program), programProfileFile) + " && " +
		installProfile(apparmor.Profile, taskProfileFile)
}

// ownPath returns the path of this program.
func ownPath() string {
	program, err := os.Executable()
	if err != nil {
		return "/usr/local/bin/meshswarm"
	}
	return program
}

// CheckAppArmor says whether the machine's profiles apply to the programs in images on the built-in engine. isOn is
// false where AppArmor is off, or lacks the program that loads profiles, as in a container.
func CheckAppArmor(nodeRuns bool) (f api.Finding, isOn bool) {
	label := apparmor.Label()
	if _, err := apparmor.Parser(); err != nil || label == "" {
		return f, false
	}
	return explainAppArmor(apparmor.Check(), label, ownPath(), os.Geteuid(), nodeRuns), true
}

// explainAppArmor explains the result of apparmor.Check for a program that runs with a label and a user ID.
func explainAppArmor(err error, label, program string, uid int, nodeRuns bool) api.Finding {
	const effect = ", so the machine's profiles also confine the programs in images that have the same path, such " +
		"as /usr/sbin/mosquitto"
	const afterwards = ". The fix applies to the tasks that start afterwards"
	f := api.Finding{Check: appArmorCheck, State: api.FindingLimited}
	switch {
	case err == nil && strings.HasSuffix(label, " (enforce)"):
		f.State, f.Found = api.FindingOK, "the rules of the profile "+label+" also apply to tasks"
	case err == nil:
		f.State, f.Found = api.FindingOK, "new tasks run in the profile "+apparmor.Name
	case errors.Is(err, apparmor.ErrStacked):
		f.Found = err.Error() + effect + afterwards + ", once the node has been restarted"
		f.Fix = installProfiles(program)
	case !errors.Is(err, apparmor.ErrNotLoaded):
		f.Found = err.Error() + effect
	case uid == 0 && !nodeRuns:
		f.State, f.Found = api.FindingOK, "the node loads the profile "+apparmor.Name+" when it starts"
	case uid == 0:
		f.Found = err.Error() + effect + ". If the node could not load it, its log says why" + afterwards
		f.Fix = installProfile(apparmor.Profile, taskProfileFile)
	case label == "meshswarm (unconfined)":
		f.Found = "the profile of version 0.5 or earlier is loaded without " + apparmor.Name + effect + afterwards
		f.Fix = installProfile(apparmor.Profile, taskProfileFile)
	default:
		f.Found = err.Error() + effect + afterwards
		f.Fix = installProfile(apparmor.Profile, taskProfileFile)
	}
	f.ForRoot = f.Fix != ""
	return f
}
