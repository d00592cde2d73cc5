package state

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// What `meshswarm deploy` adds to specs, so that a Compose project behaves as it does with Compose. The labels lack
// LabelPrefix, under which managers refuse what they do not know.

const (
	// LabelProjectPath is on a secret or volume that stands for a path in a Compose file, such as ./data.
	LabelProjectPath = "meshswarm-stack.path"
	// LabelAliases lists, with commas, further names of a service in the networks of its stack. Unlike the aliases in
	// its spec, they change without new tasks.
	LabelAliases = "meshswarm-stack.aliases"
	// LabelHabits lists a service's Habits, with commas.
	LabelHabits = "meshswarm-stack.habits"
	// LabelReplaceVolume lists, with commas, the targets at which the user wants a service to have a directory in place
	// of a volume with its data. The leader refuses such an update without it.
	LabelReplaceVolume = "meshswarm-stack.replace-volume"
	// LabelAllowRemoval lists, with commas, the protections of a stack's service that an update from one of Docker's
	// clients may leave out. It counts only in the spec that the update sends.
	LabelAllowRemoval = "meshswarm-stack.allow-removal"
	// LabelLinkedVolumes lists, with commas, the volumes that a service does not mount, but has to run beside, because
	// other services of its stack link them to its own. Those services may not exist yet.
	LabelLinkedVolumes = "meshswarm-stack.linked-volumes"
)

// Habit is a behaviour of Compose that Swarm does not have.
type Habit string

const (
	// HabitNames: a task reaches itself by its service's names, and published ports reach it at its host name.
	HabitNames Habit = "names"
	// HabitSlowStart: a task has at least the UpdateTimeout to become healthy.
	HabitSlowStart Habit = "slow-start"
	// HabitPeers: while no task of the service is healthy, its names lead to the tasks that are starting. If it has one
	// replica, that task's TCP connections come from the service's virtual IP.
	HabitPeers Habit = "peers"
	// HabitBinds: a bind mount restricts the service to the nodes that have its source.
	HabitBinds Habit = "binds"
)

// NotHealthyYet begins the message of a task that uses the time of HabitSlowStart, and NeverHealthy is part of its
// error when that is over.
const (
	NotHealthyYet = "is not healthy yet"
	NeverHealthy  = "it was not healthy once in "
)

// OneShotRemedy is the advice for a service whose tasks succeed, and are started again and again.
const OneShotRemedy = "to run it only once, write `restart: on-failure`, or use --restart-condition on-failure"

func commaList(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c == ' ' })
}

// Habits returns the habits in a service's labels.
func Habits(labels map[string]string) (all []Habit) {
	for _, name := range commaList(labels[LabelHabits]) {
		all = append(all, Habit(name))
	}
	return all
}

// In reports whether a service with these labels has the habit.
func (h Habit) In(labels map[string]string) bool { return slices.Contains(Habits(labels), h) }

// StackAliases returns the names that LabelAliases gives a service in a network, which may be nil.
func StackAliases(s *swarm.ServiceSpec, n *Network) []string {
	if n == nil || n.Spec.Labels[LabelStack] != s.Labels[LabelStack] {
		return nil
	}
	return commaList(s.Labels[LabelAliases])
}

// ArchiveMode, as the mode of a reference to a secret, says that the secret is a tar archive, which the task gets
// unpacked and read-only. Its entry "." is the file or directory at the reference's target.
const ArchiveMode = fs.ModeDir | 0o555

// MaxArchive is the limit of a secret with LabelProjectPath in bytes, exclusive, and MaxArchiveEntries limits the
// number of its files and directories.
const (
	MaxArchive        = MaxConfig
	MaxArchiveEntries = 500
)

// IsArchive reports whether a reference has ArchiveMode.
func IsArchive(r *swarm.SecretReference) bool {
	return r != nil && r.File != nil && r.File.Mode == ArchiveMode
}

// HasArchiveAt reports whether a container has an archive at a target.
func HasArchiveAt(c *swarm.ContainerSpec, target string) bool {
	return slices.ContainsFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		return IsArchive(r) && r.File.Name == path.Clean(target)
	})
}

// ProjectPath returns the directory that a mount's volume stands for, or "".
func ProjectPath(m mount.Mount) string {
	if m.Type != mount.TypeVolume || m.VolumeOptions == nil {
		return ""
	}
	return m.VolumeOptions.Labels[LabelProjectPath]
}

// LabelSeeded is on a project's volume that starts with the files of the checkout: its seed. A single file has a volume
// of its own, which is mounted with the file's name as its subpath.
const LabelSeeded = "meshswarm-stack.seeded"

// SeededFile is the value of LabelSeeded on a mount of a single file. Otherwise the value is "true".
const SeededFile = "file"

// SeedMode, as the mode of a reference to a secret, says that the secret is the seed of the volume that is mounted at
// the reference's target. The seed is a directory, and stands for the whole volume, whatever the mount's subpath.
const SeedMode = fs.ModeDir | 0o755

// IsSeed reports whether a reference has SeedMode.
func IsSeed(r *swarm.SecretReference) bool {
	return r != nil && r.File != nil && r.File.Mode == SeedMode
}

// IsSeeded reports whether a mount's volume starts with the files of a checkout.
func IsSeeded(m mount.Mount) bool {
	return ProjectPath(m) != "" && m.VolumeOptions.Labels[LabelSeeded] != ""
}

// IsSeededFile reports whether a mount is a single file in such a volume.
func IsSeededFile(m mount.Mount) bool {
	return IsSeeded(m) && m.VolumeOptions.Labels[LabelSeeded] == SeededFile
}

// SeedOf returns the seed of one of a container's mounts, or nil. Its SecretID identifies the version of the files.
func SeedOf(c *swarm.ContainerSpec, m mount.Mount) *swarm.SecretReference {
	for _, r := range c.Secrets {
		if IsSeeded(m) && IsSeed(r) && r.File.Name == path.Clean(m.Target) {
			return r
		}
	}
	return nil
}

// SameSeeds reports whether two specs have the same seeds. It compares names, because a Deploy has no IDs.
func SameSeeds(a, b *swarm.TaskSpec) bool { return slices.Equal(seedNames(a), seedNames(b)) }

func seedNames(spec *swarm.TaskSpec) (names []string) {
	if spec.ContainerSpec == nil {
		return nil
	}
	for _, r := range spec.ContainerSpec.Secrets {
		if IsSeed(r) {
			names = append(names, r.SecretName)
		}
	}
	slices.Sort(names)
	return names
}

// ReplacedVolumes returns the targets in a service's LabelReplaceVolume, as clean paths.
func ReplacedVolumes(labels map[string]string) (targets []string) {
	for target := range strings.SplitSeq(labels[LabelReplaceVolume], ",") {
		target = strings.TrimSpace(target)
		if target != "" {
			targets = append(targets, path.Clean(target))
		}
	}
	return targets
}
