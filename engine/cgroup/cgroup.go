// Package cgroup asks systemd for a control group (version 2) for each container with limits: a scope of its own.
// Scopes inside the node's unit would stop systemd from restarting the node, because a group with limited children
// cannot have processes.
package cgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/account"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// Manager is the service manager of this account, or the machine's for root.
type Manager struct {
	// socket is where it listens, without a D-Bus daemon.
	socket string
	// controllers can limit what is in its control groups.
	controllers []string
}

// Find returns the account's service manager, or the zero value if there is no systemd that can limit containers.
func Find() Manager {
	uid := os.Getuid()
	socket, group := "/run/systemd/private", "/sys/fs/cgroup"
	if uid != 0 {
		socket = filepath.Join(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprint("/run/user/", uid)), "systemd/private")
		group += fmt.Sprintf("/user.slice/user-%d.slice/user@%d.service", uid, uid)
	}
	if uid != 0 && !outlivesLogins(os.DirFS("/"), uid, accountName()) {
		return Manager{}
	}
	data, err := os.ReadFile(filepath.Join(group, "cgroup.controllers"))
	if err != nil || unix.Access(socket, unix.W_OK) != nil {
		return Manager{}
	}
	return Manager{socket: socket, controllers: strings.Fields(string(data))}
}

// outlivesLogins reports whether an account's systemd runs for as long as this process does. Without lingering it ends
// with the last login, and kills all its scopes. root is the machine's "/".
func outlivesLogins(root fs.FS, uid int, account string) bool {
	if _, err := fs.Stat(root, "var/lib/systemd/linger/"+account); err == nil {
		return true
	}
	ownGroup := usage.CgroupOf(root, os.Getpid())[""]
	return strings.Contains(ownGroup, fmt.Sprintf("/user@%d.service/", uid))
}

func accountName() string { return account.Current().Username }

// Has reports whether containers can be limited by a controller.
func (s Manager) Has(controller string) bool { return slices.Contains(s.controllers, controller) }

// StartScope moves a process into a new scope. If low is set, the scope gets a tenth of the default CPU and I/O weight.
func (s Manager) StartScope(ctx context.Context, name, description string, pid int, low bool) (err error) {
	if pid == 0 { // systemd would take the caller
		return errors.New("the shim's process ID is not known")
	}
	conn, err := dbus.Dial("unix:path="+s.socket, dbus.WithContext(ctx))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal(strconv.Itoa(os.Getuid()))}); err != nil {
		return err
	}
	type property struct {
		Name  string
		Value dbus.Variant
	}
	type unit struct {
		Name       string
		Properties []property
	}
	properties := []property{
		{"Description", dbus.MakeVariant(description)},
		{"PIDs", dbus.MakeVariant([]uint32{uint32(pid)})},
		{"Delegate", dbus.MakeVariant(true)},
		{"TasksMax", dbus.MakeVariant(uint64(math.MaxUint64))},
		{"CollectMode", dbus.MakeVariant("inactive-or-failed")},
	}
	if tenth := dbus.MakeVariant(uint64(10)); low {
		properties = append(properties, property{"CPUWeight", tenth}, property{"IOWeight", tenth})
	}
	if node := ownUnit(); node != "" { // at a shutdown the node stops the container, before systemd ends the scope
		properties = append(properties, property{"Before", dbus.MakeVariant([]string{node})})
	}
	manager := conn.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1")
	return manager.CallWithContext(ctx, "org.freedesktop.systemd1.Manager.StartTransientUnit", 0,
		name, "fail", properties, []unit{}).Err
}

// ownUnit returns the service of systemd that this process belongs to; "" if there is none.
func ownUnit() string {
	if group := usage.CgroupOf(os.DirFS("/"), os.Getpid())[""]; strings.HasSuffix(group, ".service") {
		return filepath.Base(group)
	}
	return ""
}

// GroupLimits returns the files of a container's control group, with the values that limit it. gVisor's own processes
// and threads are in the group, too.
func (s Manager) GroupLimits(r container.Resources, native bool) map[string]string {
	limits := map[string]string{}
	if r.Memory > 0 && s.Has("memory") {
		most := r.Memory
		if !native { // gVisor does not survive the loss of one of its processes
			most, limits["memory.oom.group"] = most+shim.RuntimeMemory, "1"
		}
		limits["memory.max"] = strconv.FormatInt(most, 10)
	}
	if quota, period := cpuLimit(r); quota > 0 && s.Has("cpu") {
		limits["cpu.max"] = fmt.Sprintf("%d %d", quota, period)
	}
	limitsPids := r.PidsLimit != nil && *r.PidsLimit > 0
	if limitsPids && native && s.Has("pids") {
		limits["pids.max"] = strconv.FormatInt(*r.PidsLimit, 10)
	}
	return limits
}

// cpuLimit returns how many microseconds of processor time a container may use in a period; zero: no limit.
func cpuLimit(r container.Resources) (quota, period int64) {
	const usual = 100_000 // Docker's and the kernel's
	if r.NanoCPUs > 0 {
		return max(1000, r.NanoCPUs*usual/1e9), usual // the kernel's least is a millisecond
	}
	if r.CPUPeriod > 0 {
		return r.CPUQuota, r.CPUPeriod
	}
	return r.CPUQuota, usual
}
