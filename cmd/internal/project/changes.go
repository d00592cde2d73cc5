package project

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	deploys "github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// maxNamed is how many files a line of a plan or a warning names.
const maxNamed = 4

// rollbackPatience is how long the plan of a rollback waits for the nodes.
const rollbackPatience = 5 * time.Second

// FileChanges is what a deploy or rollback does to the files of a path. Its lists have the project's paths.
type FileChanges struct {
	projectfiles.Changes
	Path string
	// Unknown is set for a path that changes, if it is not known in which files.
	Unknown bool
	// Refusal stops a deploy of the services that mount the path, because a change cannot arrive.
	Refusal error
	// Warnings name what does not arrive although the command goes on, such as what a rollback cannot restore.
	Warnings []string
}

// newFileChanges translates the names in a volume or an archive. isFile is set for a volume with that single file.
func newFileChanges(root string, c projectfiles.Changes, isFile bool) FileChanges {
	f := FileChanges{Path: root}
	if isFile {
		root = strings.TrimSuffix(root, "/"+path.Base(root))
	}
	f.Changes = projectfiles.Changes{
		Added: inProject(root, c.Added), Replaced: inProject(root, c.Replaced), Removed: inProject(root, c.Removed),
		Held: inProject(root, c.Held), Conflicts: inProject(root, c.Conflicts), Leftovers: inProject(root, c.Leftovers),
	}
	return f
}

// List names the first few of some files, and counts the others.
func List(names []string) string {
	if len(names) > maxNamed+1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}

// Sent is a read-only path with the files that a deploy sends.
type Sent struct {
	// Secret is the name of its secret, whichever version.
	Path, Secret string
	// files is nil if they are not known.
	files projectfiles.Files
}

// Compare returns how the files differ from the version in a secret.
func (s Sent) Compare(ctx context.Context, manager *client.Client, secretID string) FileChanges {
	if s.files == nil {
		return FileChanges{Path: s.Path, Unknown: true}
	}
	before, _ := api.New(manager).ProjectFiles(ctx, secretID) // the plan then only names the path
	return compareSent(s.Path, before, s.files)
}

func compareSent(root string, before, after projectfiles.Files) FileChanges {
	if before == nil || after == nil {
		return FileChanges{Path: root, Unknown: true}
	}
	const isFileVolume = false
	return newFileChanges(root, projectfiles.Compare(before, after), isFileVolume)
}

// Rollback returns what becomes of the files of a stack if its services get other specs. secrets are the stack's.
// What cannot be read is Unknown, so that it stops no rollback.
func Rollback(
	ctx context.Context, manager *client.Client, deployed map[string]swarm.ServiceSpec, wanted []swarm.ServiceSpec,
	secrets []swarm.Secret,
) []FileChanges {
	s := &Swarm{Deployed: deployed, Secrets: secrets}
	s.Archives = swarmArchives{ctx, api.New(manager)}
	changesSeeds := slices.ContainsFunc(wanted, func(spec swarm.ServiceSpec) bool {
		present := deployed[spec.Name].TaskTemplate
		return !state.SameSeeds(&spec.TaskTemplate, &present)
	})
	if changesSeeds {
		ctx, cancel := context.WithTimeout(ctx, rollbackPatience)
		defer cancel()
		_ = s.askNodes(ctx, manager, state.NodeCheck{Volumes: s.seededMounts()}) // the deployed seeds stand in
	}
	return s.rollback(wanted)
}

func (s *Swarm) rollback(wanted []swarm.ServiceSpec) (all []FileChanges) {
	isDone := func(root string) bool {
		return slices.ContainsFunc(all, func(f FileChanges) bool { return f.Path == root })
	}
	for _, spec := range wanted {
		c := pointer.Value(spec.TaskTemplate.ContainerSpec)
		present := pointer.Value(s.Deployed[spec.Name].TaskTemplate.ContainerSpec)
		for _, m := range c.Mounts {
			from, to := state.SeedOf(&present, m), state.SeedOf(&c, m)
			isSame := from != nil && to != nil && from.SecretName == to.SecretName
			if from != nil && !isSame && !isDone(state.ProjectPath(m)) {
				all = append(all, s.restoreSeed(m, from, to))
			}
		}
		for _, source := range deploys.EditedBinds(&present, &c) {
			all = append(all, FileChanges{Path: source, Warnings: []string{fmt.Sprintf("this rollback does not "+
				"restore %s, which is a path of the node: restore it there, and deploy", source)}})
		}
		for _, to := range c.Secrets {
			root := s.secret(to.SecretName).Spec.Labels[state.LabelProjectPath]
			i := slices.IndexFunc(present.Secrets, func(from *swarm.SecretReference) bool {
				return state.IsArchive(from) && from.File.Name == pointer.Value(to.File).Name
			})
			if state.IsArchive(to) && i >= 0 && present.Secrets[i].SecretName != to.SecretName && !isDone(root) {
				all = append(all, compareSent(root, s.list(present.Secrets[i].SecretName), s.list(to.SecretName)))
			}
		}
	}
	return all
}

// restoreSeed returns what becomes of the volume of a mount that gets an earlier seed, or none.
func (s *Swarm) restoreSeed(m mount.Mount, from, to *swarm.SecretReference) FileChanges {
	root := state.ProjectPath(m)
	if to == nil {
		return FileChanges{Path: root, Warnings: []string{fmt.Sprintf("this rollback leaves the files of %s as they "+
			"are, because that deploy sent none; to remove one, deploy without it", root)}}
	}
	before, after := s.list(from.SecretName), s.list(to.SecretName)
	if before == nil || after == nil {
		return FileChanges{Path: root, Unknown: true}
	}
	have, _ := s.contentsOf(m.Source, before)
	changes := projectfiles.NewMerge(have, after).Changes()
	changes.Leftovers = nil
	f := newFileChanges(root, changes, isFileVolume(m))
	f.Warnings = rollbackWarnings(f)
	return f
}

// rollbackWarnings names the files that stay. They refuse no rollback, which is the way out of an outage.
func rollbackWarnings(f FileChanges) []string {
	if len(f.Conflicts) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("this rollback does not restore %s, because tasks have written there; `meshswarm cp` "+
		"replaces such files", List(f.Conflicts))}
}

// secret returns the stack's secret with a name. It is zero if there is none.
func (s *Swarm) secret(name string) swarm.Secret {
	if i := slices.IndexFunc(s.Secrets, func(o swarm.Secret) bool { return o.Spec.Name == name }); i >= 0 {
		return s.Secrets[i]
	}
	return swarm.Secret{}
}

// list returns the files in a secret, or nil if they cannot be read.
func (s *Swarm) list(name string) projectfiles.Files {
	files, _ := s.Archives.List(s.secret(name).ID)
	return files
}
