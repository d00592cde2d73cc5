package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
)

const (
	// registryShortTimeout limits how long a registry may take if the swarm knows the image itself, registryTimeout if
	// not.
	registryShortTimeout = 10 * time.Second
	registryTimeout      = time.Minute
)

// inspectDistribution returns the digest by which all nodes get an image. Clients request it before they create or
// update a service, and put it into the spec. The engine asks the registry. If the registry does not know the image, or
// does not answer, a manager returns what the name means in the swarm: this is not a registry's digest, but all nodes
// find the same image by it.
func (s *Server) inspectDistribution(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	found, err := s.resolveImage(ctx, vars["version"], vars["name"], r.Header.Get(registry.AuthHeader))
	if e, ok := err.(*engineError); ok {
		e.write(w)
		return nil
	}
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, found)
}

// resolveImage asks the registry and the swarm at the same time. An error is the registry's, as the engine reports it.
func (s *Server) resolveImage(ctx context.Context, version, name, auth string) (registry.DistributionInspect, error) {
	type answer struct {
		found registry.DistributionInspect
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	theirs := make(chan answer, 1)
	s.active.Go(func() {
		found, err := s.engine.distribution(ctx, version, name, auth)
		theirs <- answer{found, err}
	})
	_, manager := s.cfg.Node.Cluster()
	m, _ := s.cfg.Member()
	if !manager || m.DescribeImage == nil {
		a := <-theirs
		return a.found, a.err
	}
	ours, err := m.DescribeImage(ctx, name)
	if err != nil {
		a := <-theirs
		return a.found, a.err
	}
	select {
	case a := <-theirs:
		if a.err == nil {
			return a.found, nil
		}
		s.log.Debug("no registry knows the image; the swarm does", "image", name, "err", a.err)
	case <-time.After(registryShortTimeout):
	}
	return ours, nil
}

// distribution asks the registry through the engine.
func (e *engine) distribution(
	ctx context.Context, version, name, auth string,
) (found registry.DistributionInspect, err error) {
	v, err := e.negotiate(ctx, version)
	if err != nil {
		return found, err
	}
	u := url.URL{Scheme: "http", Host: client.DummyHost, Path: "/v" + v + "/distribution/" + name + "/json"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return found, apierr.Invalid("image name %q: %w", name, err)
	}
	if auth != "" {
		req.Header.Set(registry.AuthHeader, auth)
	}
	resp, err := e.transport.RoundTrip(req)
	if err != nil {
		return found, e.unreachable(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxSwarmBody))
	if err != nil {
		return found, e.unreachable(err)
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return found, &engineError{code: resp.StatusCode, body: data}
	}
	if err := json.Unmarshal(data, &found); err != nil {
		return found, fmt.Errorf("decode the engine's answer about image %s: %w", name, err)
	}
	return found, nil
}
