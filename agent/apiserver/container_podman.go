package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// Podman cannot start a container in a sandbox that it finds by name. There an attached container has the path of its
// network namespace instead, and the node's own files in /etc (agent/worker/executor/podman_attachment.go).

// isPodman reports whether the engine is Podman.
func (e *engine) isPodman(ctx context.Context) bool {
	p, _ := e.ping(ctx) // an engine that is away fails the request itself
	return p.podman != ""
}

// errPodmanNetwork is the answer for a container that would start in a network of Podman and in one of the swarm.
// Podman's name server cannot pass queries on to the node's, so the names of one of them would be missing.
func errPodmanNetwork(name string) error {
	return apierr.NotSupported("with Podman, a container that is created in a network of the swarm cannot also be in "+
		"the engine's network %s: use networks of the swarm for both", name)
}

// joinInPodman is joinSandbox for Podman. asked is the decoded body.
func (s *containerServer) joinInPodman(
	ctx context.Context, body []byte, asked *container.CreateRequest, a state.AttachedContainer,
) ([]byte, error) {
	if len(a.Local) > 0 {
		return nil, errPodmanNetwork(a.Local[0].Name)
	}
	m, _ := s.member()
	if m.Attacher == nil {
		return nil, errNoSwarm
	}

	host := asked.HostConfig
	if host == nil {
		host = &container.HostConfig{}
	}
	mode, etcBinds, err := m.Attacher.PodmanNetwork(ctx, a.Sandbox, host.ReadonlyRootfs)
	if err != nil {
		return nil, err
	}

	binds := slices.Clone(host.Binds)
	for _, bind := range etcBinds {
		if target := bindTarget(bind); !mountsAt(host, target) {
			binds = append(binds, bind)
			a.EtcFiles = append(a.EtcFiles, target)
		}
	}

	body, err = joinSandbox(body, a, s.attachedLabels())
	if err != nil {
		return nil, err
	}
	var request, joined jsonObject
	if err := errors.Join(json.Unmarshal(body, &request), json.Unmarshal(request["HostConfig"], &joined)); err != nil {
		return nil, err
	}

	takeKey(joined, "Binds")
	err = errors.Join(
		joined.set("Binds", binds),
		joined.set("NetworkMode", mode),
		request.set("HostConfig", joined),
		request.set("Hostname", a.Hostname), // the container does not share the sandbox's
	)
	if err != nil {
		return nil, err
	}
	return json.Marshal(request)
}

// unsetSwappiness corrects Podman's description of a container without memory settings, whose swappiness it gives as 0
// instead of null. A copy that a tool creates from that description would not start with cgroup v2.
func unsetSwappiness(described jsonObject) error {
	var host jsonObject
	if err := json.Unmarshal(described["HostConfig"], &host); err != nil {
		return fmt.Errorf("decode the engine's answer: %w", err)
	}
	if string(host["MemorySwappiness"]) != "0" || string(host["Memory"]) != "0" {
		return nil
	}
	return described.merge("HostConfig", map[string]any{"MemorySwappiness": nil})
}

// bindTarget returns the target of SOURCE:TARGET[:OPTIONS], or of TARGET alone.
func bindTarget(bind string) string {
	parts := strings.Split(bind, ":")
	return path.Clean(parts[min(1, len(parts)-1)])
}

// mountsAt reports whether a container has a mount of its own at a path.
func mountsAt(host *container.HostConfig, target string) bool {
	for _, m := range host.Mounts {
		if path.Clean(m.Target) == target {
			return true
		}
	}
	return slices.ContainsFunc(host.Binds, func(bind string) bool { return bindTarget(bind) == target })
}

// attachStreams returns the handler for a request to attach to a container's streams; nil for other requests. Podman
// sets up the namespaces of a stopped container at that moment, so the container needs its sandbox before its start.
func (s *containerServer) attachStreams(method, urlPath string) httputils.APIFunc {
	segs := segments(urlPath)
	isAttach := len(segs) == 3 && segs[0] == "containers" && segs[2] == "attach"
	if method != http.MethodPost || !isAttach {
		return nil
	}

	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if !s.engine.isPodman(ctx) {
			return s.engine.proxy(ctx, w, r, vars)
		}

		c, a, ok := s.attachedContainer(ctx, map[string]string{"version": vars["version"], "id": segs[1]})
		if !ok || a.Joins || c.hasNamespaces() {
			return s.engine.proxy(ctx, w, r, vars)
		}

		err := s.proxyInSandbox(ctx, w, r, vars, &c, a)
		if err != nil { // the docker command shows only the status of this answer
			s.log.Warn("attach to a container", "err", err)
		}
		return err
	}
}
