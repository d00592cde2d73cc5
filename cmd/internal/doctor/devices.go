package doctor

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/engine/hostdevices"
	"github.com/meshswarm/meshswarm/internal/account"
	"github.com/meshswarm/meshswarm/state/devices"
)

// checkDeviceGroups finds the groups of devices that the account has joined since its node was started.
func (d *doctor) checkDeviceGroups(ctx context.Context) []finding {
	if os.Getuid() == 0 || len(d.node.Groups) == 0 {
		return nil
	}
	// Unlike a static program, id also knows LDAP. Without its answer there is nothing to compare.
	joined, _ := exec.CommandContext(ctx, "id", "-G", account.Current().Username).Output()
	files, _ := hostdevices.Find("/dev", "/dev")
	return lateGroups(files, strings.Fields(string(joined)), d.node.Groups)
}

// lateGroups reports each group of a device that the account has, and the node's process lacks.
func lateGroups(files []hostdevices.File, ofAccount []string, ofNode []int) (found []finding) {
	var told []int
	for _, f := range files {
		gid, matters := f.Group()
		name := strconv.Itoa(gid)
		if !matters || !slices.Contains(ofAccount, name) || slices.Contains(slices.Concat(ofNode, told), gid) {
			continue
		}
		told = append(told, gid)
		if g, err := user.LookupGroupId(name); err == nil {
			name = g.Name
		}
		found = append(found, oneFinding("devices", stateLimited,
			"reboot the machine; if you start the node by hand, a new login is enough",
			"the account has joined the group %s, but the running node lacks it, so tasks cannot use %s", name,
			f.Path)...)
	}
	return found
}

// checkCDI lists the machine's CDI devices, and says what keeps tasks from using them. It is silent without any.
func (d *doctor) checkCDI(ctx context.Context) []finding {
	_, err := os.Stat("/dev/nvidiactl")
	hasNVIDIA := err == nil
	specs, access := hostdevices.ReadSpecs(hostdevices.SpecDirs()), hostdevices.AsAccount
	if len(specs.Names())+len(specs.Broken) == 0 && !hasNVIDIA {
		return nil
	}
	if !d.usesBuiltin(ctx) { // only the node knows what its engine may open
		specs, access = hostdevices.ReadSpecs(hostdevices.SystemSpecDirs()), hostdevices.AsRoot
	}
	wanted := specs.Names()
	if hasNVIDIA {
		wanted = append(wanted, devices.NVIDIA+"*1")
	}
	return cdiFindings(specs, wanted, access)
}

func cdiFindings(specs *hostdevices.Specs, wanted []string, access hostdevices.Access) (found []finding) {
	var usable, problems []string
	for _, err := range specs.Broken {
		problems = append(problems, err.Error())
	}
	for _, entry := range wanted {
		d, err := devices.Parse(entry)
		if err != nil {
			continue // no service could ask for it
		}
		if _, err := specs.Choose(d, access); err != nil {
			problems = append(problems, err.Error())
		} else if d.Name != "" {
			usable = append(usable, entry)
		}
	}
	if len(usable) > 0 {
		found = oneFinding("devices", stateOK, "", "CDI: %s", strings.Join(usable, ", "))
	}
	slices.Sort(problems)
	for _, text := range slices.Compact(problems) {
		found = append(found, oneFinding("devices", stateLimited, "", "tasks cannot use a CDI device of this "+
			"machine: %s", text)...)
	}
	return found
}
