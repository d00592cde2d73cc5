package project

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Archives reads the versions of paths that a swarm has, by the IDs of their secrets.
type Archives interface {
	// List returns nil if the files are gone.
	List(secret string) (projectfiles.Files, error)
	// Read returns the contents of some files, and the targets of links.
	Read(secret string, names []string) (map[string][]byte, error)
}

// swarmArchives are the Archives of a manager. They serve a single call of Adapt or of a plan, which has no context.
type swarmArchives struct {
	ctx context.Context
	api api.Client
}

func (s swarmArchives) List(secret string) (projectfiles.Files, error) {
	files, err := s.api.ProjectFiles(s.ctx, secret)
	if api.StatusOf(err) == http.StatusNotFound {
		return nil, nil
	}
	return files, err
}

func (s swarmArchives) Read(secret string, names []string) (map[string][]byte, error) {
	contents := map[string][]byte{}
	for some := range slices.Chunk(names, api.MaxProjectFiles) {
		archive, err := s.api.ReadProjectFiles(s.ctx, secret, some)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(readContents(archive, contents), archive.Close()); err != nil {
			return nil, err
		}
	}
	return contents, nil
}

func readContents(archive io.Reader, into map[string][]byte) error {
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		into[h.Name] = []byte(h.Linkname)
		if h.Typeflag == tar.TypeReg {
			if into[h.Name], err = io.ReadAll(r); err != nil {
				return err
			}
		}
	}
}

// version is a version of a path that the swarm has.
type version struct {
	id, name string
	created  time.Time
	// isDeployed is set if a service has it.
	isDeployed bool
	// files is nil if they are gone, or there is no version.
	files projectfiles.Files
}

// lastVersion returns the newest version of a secret that a service has. If none has any, as after a rollback to
// a deploy without one, it returns the newest that is left.
func (a *adapter) lastVersion(secret string) (v version, err error) {
	for _, s := range a.swarm.Secrets {
		if s.Spec.Name != secret && s.Spec.Labels[state.LabelVersionOf] != secret {
			continue
		}
		isDeployed := a.swarm.usesSecret(s.Spec.Name)
		isNewer := v.id == "" || s.CreatedAt.After(v.created)
		if (isDeployed && !v.isDeployed) || (isDeployed == v.isDeployed && isNewer) {
			v = version{id: s.ID, name: s.Spec.Name, created: s.CreatedAt, isDeployed: isDeployed}
		}
	}
	if v.id == "" {
		return v, nil
	}
	if v.files, err = a.swarm.Archives.List(v.id); err != nil {
		return v, fmt.Errorf("%w: %w", errDeployedFiles, err)
	}
	return v, nil
}

var errDeployedFiles = errors.New("read its deployed files")

func (s *Swarm) usesSecret(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Deployed)), func(spec swarm.ServiceSpec) bool {
		return slices.ContainsFunc(pointer.Value(spec.TaskTemplate.ContainerSpec).Secrets,
			func(r *swarm.SecretReference) bool { return r.SecretName == name })
	})
}

// contentsOf returns what a volume has, and the node that has reported it. A duplicate without data may be an old one,
// so the deployed seed stands for it, as it does if no node answers; the node is nil then.
func (s *Swarm) contentsOf(volume string, deployed projectfiles.Files) (have projectfiles.Contents, on *Node) {
	for i, n := range s.Nodes {
		c, err := projectfiles.DecodeContents(n.Contents[volume])
		if err != nil {
			continue // the node does not have the volume
		}
		if len(c.Sent) == 0 && deployed != nil { // it has come from another node, and has no record yet
			return projectfiles.Contents{Sent: deployed, HoldsData: c.HoldsData}, nil
		}
		if c.HoldsData {
			return c, &s.Nodes[i]
		}
		have, on = c, &s.Nodes[i]
	}
	if deployed != nil {
		return projectfiles.Contents{Sent: deployed}, nil
	}
	return have, on
}

// inProject returns the project's paths for names in a path.
func inProject(root string, names []string) []string {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = strings.TrimSuffix(root+"/"+name, "/"+projectfiles.Top)
	}
	return paths
}
