package engine

import (
	"cmp"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/state"
)

// guesses record what a service's containers have learned about the user who should own their files. They matter when
// the account has no range of IDs, so that all files have one owner. Each new container inherits them.
type guesses struct {
	// Trial is the user as whom the last container failed early. The next container tries that user as the owner: if it
	// works, Trial moves to Confirmed, and if it fails too, Trial is dropped.
	Trial     *imageUser `json:"trial,omitempty"`
	Confirmed *imageUser `json:"became,omitempty"`
	// Worked is the last image with which a container has worked. A later failure with that image starts no trial.
	Worked string `json:"worked,omitempty"`
}

// imageUser is an emulated user that a container of an image has switched to.
type imageUser struct {
	Owner owner  `json:"owner"`
	Image string `json:"image"`
}

// provenAfter is how long a container without a health check must run to count as working.
const provenAfter = time.Minute

// inGVisor is the remedy that messages offer when a container needs files of several owners. It needs no root.
const inGVisor = "give the service the label meshswarm.runtime=gvisor, where each file has its own owner"

// filesOwner guesses which user should own a container's files if the account has only one ID; in gVisor, this applies
// to the files without a recorded owner. It should be the user who works with the files: many images start as root and
// switch to another user, and some programs refuse files that others own. The owner label decides, or else the first
// hint that is not root. first is the user of the first process.
func (l *launcher) filesOwner(c *ctr, image fs.FS, first specs.User) owner {
	if o, given, _ := labelledOwner(c.Config.Labels); given {
		return o
	}
	env := map[string]string{}
	for _, v := range c.Config.Env {
		key, value, _ := strings.Cut(v, "=")
		env[key] = value
	}
	sandbox, _ := l.table.networkOwner(c)
	l.table.mu.Lock()
	last, secrets := *cmp.Or(c.Trial, c.Confirmed, &imageUser{}), *cmp.Or(cmp.Or(sandbox, c).Secrets, &owner{})
	l.table.mu.Unlock()
	hints := []owner{{first.UID, first.GID}}
	if last.Image == c.Image {
		hints = append(hints, last.Owner)
	}
	if o, err := parseOwner(cmp.Or(env["PUID"], env["USER_UID"]), cmp.Or(env["PGID"], env["USER_GID"])); err == nil {
		hints = append(hints, o)
	}
	for _, kind := range []mount.Type{mount.TypeVolume, mount.TypeBind} {
		for _, m := range c.Mounts {
			if info, err := fs.Stat(image, m.Destination[1:]); err == nil && m.Type == kind {
				uid, gid := ownerOf(info)
				hints = append(hints, owner{uint32(uid), uint32(gid)})
			}
		}
	}
	named, _, _ := findUser(image, env["USER"], nil) // Gitea's image sets USER
	for _, o := range append(hints, last.Owner, owner{named.UID, named.GID}, secrets) {
		if o.UID != 0 {
			return o
		}
	}
	return owner{}
}

// guessesLocked returns the guesses that a new container inherits from another one of its service: from a container
// that has worked with the same image, or else from the one that was created or has ended last.
func (t *containerTable) guessesLocked(c *ctr) (found guesses) {
	const service = "com.docker.swarm.service.id"
	var newest time.Time
	for _, other := range t.all {
		if id := other.Config.Labels[service]; id == "" || id != c.Config.Labels[service] || !t.runtimes.ids.Single() {
			continue
		}
		other.settle()
		at := cmp.Or(other.Exit.Finished, other.Created)
		otherWorked, foundWorked := other.Worked == c.Image, found.Worked == c.Image
		better := at.After(newest)
		if otherWorked != foundWorked {
			better = otherWorked
		}
		if better {
			found, newest = other.guesses, at
		}
	}
	if found.Trial != nil && found.Trial.Image != c.Image {
		found.Trial = nil
	}
	return found
}

// settle ends the guessing if the container has worked: it is healthy, has run for long, or has finished its job.
// A hook or a one-off command runs another program than its service, and so proves nothing. containerTable.mu is held.
func (c *ctr) settle() {
	lasted := !c.Started.IsZero() && cmp.Or(c.Exit.Finished, time.Now()).Sub(c.Started) > provenAfter
	finished := !c.Exit.Finished.IsZero() && c.Exit.Code == 0 && !c.Stopped
	healthy := c.health != nil && c.health.Status == container.Healthy
	hook := c.Config.Labels[state.LabelHook] != ""
	if c.Worked == c.Image || hook {
		return
	}
	lastedWithoutCheck := lasted && !c.hasCheck()
	if !finished && !healthy && !lastedWithoutCheck {
		return
	}
	if s, _ := shim.ReadSpec(c.dir); s.Supervisor.Users { // what works in gVisor says nothing about emulated users
		c.guesses = guesses{Confirmed: cmp.Or(c.Trial, c.Confirmed), Worked: c.Image}
	}
}

// mayLackAccess reports whether the owners of files could explain a container's end: it was unhealthy, or has failed
// by itself. containerTable.mu is held.
func (c *ctr) mayLackAccess(exit shim.Exit) bool {
	if exit.Error != "" {
		return false
	}
	signaled := exit.Code == 128+int(syscall.SIGKILL) || exit.Code == 128+int(syscall.SIGTERM)
	killed := c.Stopped || exit.OOM || signaled
	failed := exit.Code != 0 && !killed
	unhealthy := c.health != nil && c.health.Status == container.Unhealthy
	return failed || unhealthy
}

// blameUsers returns a hint on how the account's single user ID may have caused a container's failure, or "". It also
// starts or ends the trial of another owner for the next container. containerTable.mu is held.
func (c *ctr) blameUsers() string {
	exit := c.Exit
	s, err := shim.ReadSpec(c.dir)
	if err != nil {
		return ""
	}
	files := owner{uint32(s.UID), uint32(s.GID)}
	user := owner{exit.UID, exit.GID}
	switch {
	case c.Trial != nil:
		c.Trial = nil
		return fmt.Sprintf("it has also failed with its files given to user %s, so the next task has their former "+
			"owner. If it needs several owners, %s", files, inGVisor)
	case exit.Unmet != "":
		return unmet(exit.Unmet)
	case user.UID != 0 && user.UID != files.UID:
		next := fmt.Sprintf("set the label %s=%s", ownerLabel, user)
		_, given, _ := labelledOwner(c.Config.Labels)
		ownedByConfiguredUser := c.Config.User != "" && files.UID != 0
		if !given && !ownedByConfiguredUser && c.Worked != c.Image {
			c.Trial, next = &imageUser{user, c.Image}, "the next task tries that user by itself"
		}
		return fmt.Sprintf("a process of user %s has failed. Users are emulated, and all files belong to %s. If that "+
			"is the reason, %s; or %s", user, files, next, inGVisor)
	case exit.Setuid != "":
		return fmt.Sprintf("%q, a set-user-ID program, has failed, and users are emulated. If that is the reason, %s",
			exit.Setuid, inGVisor)
	}
	return ""
}

// warnOwners warns that a container with emulated users has started a program that may not work with them.
func (l *lifecycle) warnOwners(c *ctr, program string) {
	if !l.runtimes.ids.Single() || c.Direct || l.runtimes.of(c) == nil {
		return
	}
	l.table.change(c, func() { c.warning = unmet(program) })
	l.table.emit(c, events.ActionUpdate, nil)
}

func unmet(program string) string {
	return fmt.Sprintf("%s needs files of several owners, and with emulated users all have one: %s", program, inGVisor)
}
