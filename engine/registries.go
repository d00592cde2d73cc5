package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/adrg/xdg"
	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/errdefs"
	dockerregistry "github.com/docker/docker/registry"
	"github.com/opencontainers/go-digest"
	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// The engine uses registries as Docker on the same machine would: with the insecure ones and the mirrors in
// daemon.json, and the certificates in certs.d. The account's own settings, where rootless Docker has them, come before
// the machine's. They are read for each pull, so that a change needs no restart.

// dockerDirs are the directories with Docker's settings.
func dockerDirs() []string { return []string{filepath.Join(xdg.ConfigHome, "docker"), "/etc/docker"} }

// registries reads the registry settings from daemon.json and certs.d in each of dirs.
func registries(dirs []string) (o imagestore.PullOptions, err error) {
	for _, dir := range dirs {
		o.Certs = append(o.Certs, filepath.Join(dir, "certs.d"))
		path := filepath.Join(dir, "daemon.json")
		var found dockerregistry.ServiceOptions
		err := jsonfile.Read(path, &found)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			continue // an account may not be allowed to read the machine's
		}
		if err == nil {
			_, err = dockerregistry.NewService(found) // checks them
		}
		if err != nil {
			return o, errdefs.InvalidParameter(fmt.Errorf("the registries in %s: %w", path, err))
		}
		for _, entry := range found.InsecureRegistries {
			if _, host, ok := strings.Cut(entry, "://"); ok {
				entry = host
			}
			o.Insecure = append(o.Insecure, entry)
		}
		o.Mirrors = append(o.Mirrors, found.Mirrors...)
	}
	return o, nil
}

// registrySettings adds the node's HTTP proxy to Docker's settings.
type registrySettings struct {
	log *slog.Logger
	// proxy is nil for the one of the environment.
	proxy atomic.Pointer[httpproxy.Config]
}

// UseProxy sets the proxy for builds and for registries with TLS, and the addresses that need none, in place of
// HTTPS_PROXY and NO_PROXY. It may be called at any time.
func (s *registrySettings) UseProxy(url, without string) { s.proxy.Store(proxyConfig(url, without)) }

func proxyConfig(url, without string) *httpproxy.Config {
	if url == "" {
		return nil
	}
	return &httpproxy.Config{HTTPSProxy: url, HTTPProxy: httpproxy.FromEnvironment().HTTPProxy, NoProxy: without}
}

// AskRegistries returns a function that asks an image's registry as this engine would, for nodes with any engine. Its
// results come from imagestore.Client.Distribution; auth is encoded as in Docker's API. UseProxy describes the proxy.
func AskRegistries(log *slog.Logger, proxy, without string,
) func(ctx context.Context, name, auth string) (registry.DistributionInspect, error) {
	client := imagestore.NewClient(log)
	return func(ctx context.Context, name, auth string) (none registry.DistributionInspect, err error) {
		ref, err := reference.ParseNormalizedNamed(name)
		if err != nil {
			return none, err
		}
		o, err := registries(dockerDirs())
		if err != nil {
			return none, err
		}
		o.Proxy, o.Auth = proxyConfig(proxy, without), decodeLogin(auth)
		return client.Distribution(ctx, ref, o)
	}
}

// pullOptions returns the settings for a request to a registry.
func (s *registrySettings) pullOptions() (imagestore.PullOptions, error) {
	o, err := registries(dockerDirs())
	o.Proxy = s.proxy.Load()
	return o, err
}

// serviceConfig is what `docker info` shows.
func (s *registrySettings) serviceConfig() *registry.ServiceConfig {
	o, err := registries(dockerDirs())
	if err != nil {
		s.log.Warn("read the settings of registries", "err", err)
	}
	service, err := dockerregistry.NewService(dockerregistry.ServiceOptions{
		Mirrors: o.Mirrors, InsecureRegistries: o.Insecure,
	})
	if err != nil {
		return &registry.ServiceConfig{}
	}
	return service.ServiceConfig()
}

// AuthenticateToRegistry implements Docker's system backend: `docker login`.
func (s *registrySettings) AuthenticateToRegistry(
	ctx context.Context, a *registry.AuthConfig,
) (status, token string, err error) {
	o, err := s.pullOptions()
	if err != nil {
		return "", "", err
	}
	o.Auth = *a
	host := cmp.Or(dockerregistry.ConvertToHostname(a.ServerAddress), dockerregistry.IndexName)
	if err := imagestore.Login(ctx, host, o); err != nil {
		return "", "", err
	}
	return "Login Succeeded", "", nil
}

// verifyHeader is how `image pull --verify` asks for a check of the image: Docker's client cannot add a parameter.
const verifyHeader = "Meshswarm-Verify"

func (r imageRoutes) pull(ctx context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	name, tag := req.Form.Get("fromImage"), req.Form.Get("tag")
	if name == "" {
		return r.importImage(ctx, w, req)
	}
	ref, err := reference.ParseNormalizedNamed(strings.TrimSuffix(name, ":"))
	if err != nil {
		return errdefs.InvalidParameter(err)
	}
	if tag == "" && reference.IsNameOnly(ref) {
		return refuse("pull of all tags", "name one")
	}
	if tag != "" {
		if d, derr := digest.Parse(tag); derr == nil {
			ref, err = reference.WithDigest(reference.TrimNamed(ref), d)
		} else {
			ref, err = reference.WithTag(reference.TrimNamed(ref), tag)
		}
		if err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	o, err := r.registries.pullOptions()
	if err != nil {
		return err
	}
	if o.Platform, err = platformOf(req); err != nil {
		return err
	}
	o.Auth = login(req)
	o.Verify = req.Header.Get(verifyHeader) != ""
	progress, end := messages(w)
	if _, err = r.images.Pull(ctx, reference.TagNameOnly(ref), o, progress); err == nil {
		name = reference.FamiliarString(reference.TagNameOnly(ref))
		r.events.add(events.ImageEventType, events.ActionPull, name, map[string]string{"name": name})
	}
	end(err)
	return nil
}

func (r imageRoutes) push(ctx context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string) error {
	switch {
	case req.Form.Get("tag") == "":
		return refuse("push of all tags", "name one")
	case req.Form.Get("platform") != "":
		return refuse("push of one platform", "an image here has only one, so omit --platform")
	}
	ref, err := reference.ParseNormalizedNamed(vars["name"])
	if err != nil {
		return errdefs.InvalidParameter(err)
	}
	tagged, err := reference.WithTag(reference.TrimNamed(ref), req.Form.Get("tag"))
	if err != nil {
		return errdefs.InvalidParameter(err)
	}
	o, err := r.registries.pullOptions()
	if err != nil {
		return err
	}
	o.Auth = login(req)
	progress, end := messages(w)
	if err = r.images.Push(ctx, tagged, o, progress); err == nil {
		name := reference.FamiliarString(tagged)
		r.events.add(events.ImageEventType, events.ActionPush, name, map[string]string{"name": name})
	}
	end(err)
	return nil
}

// login is the login at the registry that a request contains.
func login(req *http.Request) registry.AuthConfig {
	return decodeLogin(req.Header.Get(registry.AuthHeader))
}

func decodeLogin(auth string) registry.AuthConfig {
	a, err := registry.DecodeAuthConfig(auth)
	if err != nil || a == nil {
		return registry.AuthConfig{}
	}
	return *a
}

func (r imageRoutes) distribution(
	ctx context.Context, w http.ResponseWriter, req *http.Request, vars map[string]string,
) error {
	ref, err := reference.ParseNormalizedNamed(vars["name"])
	if err != nil {
		return errdefs.InvalidParameter(err)
	}
	o, err := r.registries.pullOptions()
	if err != nil {
		return err
	}
	o.Auth = login(req)
	found, err := r.images.Distribution(ctx, reference.TagNameOnly(ref), o)
	if cerrdefs.IsResourceExhausted(err) { // Docker's status, which its router has no class for
		return httputils.WriteJSON(w, http.StatusTooManyRequests, types.ErrorResponse{Message: err.Error()})
	}
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, found)
}
