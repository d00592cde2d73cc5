package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/state"
)

const callTimeout = 30 * time.Second

// engineClient is the connection to the engine, with what the node knows about the engine's version and capabilities.
type engineClient struct {
	api        *client.Client
	log        *slog.Logger
	runtimeWhy string // Config.RuntimeWhy

	// renegotiated is the client that versioned returns if the engine has come back with another API version.
	renegotiated atomic.Pointer[client.Client]
	// noLogLimit is set if the engine's own configuration does not limit logs.
	noLogLimit atomic.Bool
	// splitsChecks is set if Podman splits the arguments of health checks at spaces.
	splitsChecks atomic.Bool
	// openFiles is the result of inheritedFileLimit, once it is known.
	openFiles atomic.Pointer[int64]

	mu        sync.Mutex
	known     *Engine  // nil before the first request, and after the engine was away
	noSysctls []string // see noteMissingSysctl
}

// info returns the engine's description. It is requested once per connection.
func (ec *engineClient) info(ctx context.Context) (Engine, error) {
	if known := ec.cachedInfo(); known != nil {
		return *known, nil
	}
	return ec.fetchInfo(ctx)
}

// cachedInfo returns the engine's last description; nil before the first request, and after the engine was away.
func (ec *engineClient) cachedInfo() *Engine {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	return ec.known
}

func (ec *engineClient) fetchInfo(ctx context.Context) (Engine, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := InspectEngine(ctx, ec.api)
	if err != nil {
		return Engine{}, wrap("ask the engine about itself", err)
	}
	ec.setInfo(&info)
	return info, nil
}

func (ec *engineClient) setInfo(info *Engine) {
	ec.mu.Lock()
	defer ec.mu.Unlock()
	ec.known = info
	if info == nil { // it may return with another version or configuration
		ec.noLogLimit.Store(false)
		ec.splitsChecks.Store(false)
		ec.openFiles.Store(nil)
	}
}

// versioned returns the client for calls that depend on the engine's API version, and for those that hijack their
// connection. Config.Client negotiates its version only once, so it misses an upgrade of the engine.
func (ec *engineClient) versioned() *client.Client { return cmp.Or(ec.renegotiated.Load(), ec.api) }

// renegotiate gives versioned the API version of an engine that may have been upgraded.
func (ec *engineClient) renegotiate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ping, err := ec.api.Ping(ctx)
	if err != nil {
		return // it is away again
	}
	// It keeps no connection: an engine that is shutting down would still create containers over it.
	c, err := client.NewClientWithOpts(client.WithVersionFromEnv(), client.WithAPIVersionNegotiation(),
		client.WithHTTPClient(withoutKeepAlives(ec.api)))
	if err != nil {
		return
	}
	c.NegotiateAPIVersionPing(ping)
	if c.ClientVersion() != ec.versioned().ClientVersion() {
		ec.renegotiated.Store(c)
	}
}

// withoutKeepAlives returns an HTTP client that makes a new connection to api's engine for each request.
func withoutKeepAlives(api *client.Client) *http.Client {
	dial := api.Dialer()
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives:  true,
		DisableCompression: true, // an engine would gzip the files of containers
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
}

// hasSubpaths reports whether the engine can mount a part of a volume.
func (ec *engineClient) hasSubpaths() bool {
	info := ec.cachedInfo()
	isPodman := info != nil && info.Podman
	return !isPodman && !versions.LessThan(ec.versioned().ClientVersion(), "1.45")
}

// gaps returns the options that the engine lacks. On Podman, the node applies the start interval itself.
func (ec *engineClient) gaps(info Engine) (gaps []state.MissingOption) {
	if !ec.hasSubpaths() {
		gaps = append(gaps, state.MissingSubpath)
	}
	if !info.Podman && versions.LessThan(ec.versioned().ClientVersion(), "1.44") {
		gaps = append(gaps, state.MissingStartInterval)
	}
	return gaps
}

// missingOptions returns the entries for the node's description that say which options its engine lacks.
func (ec *engineClient) missingOptions(info Engine) []swarm.PluginDescription {
	out := podmanGaps(info)
	for _, gap := range ec.gaps(info) {
		out = append(out, gap.Entry())
	}
	return out
}

// hidesOrigin implements Executor.HidesOrigin.
func (ec *engineClient) hidesOrigin(ctx context.Context) bool {
	info, err := ec.info(ctx)
	return err == nil && (info.Podman || slices.Contains(info.DriverStatus,
		[2]string{"driver-type", "io.containerd.snapshotter.v1"}))
}

// rootDir implements Executor.RootDir.
func (ec *engineClient) rootDir() string {
	if info := ec.cachedInfo(); info != nil {
		return info.DockerRootDir
	}
	return ""
}

// volumesDir implements Executor.VolumesDir.
func (ec *engineClient) volumesDir() string {
	info := ec.cachedInfo()
	if info == nil || info.DockerRootDir == "" {
		return ""
	}
	if dir := filepath.Join(info.DockerRootDir, "volumes"); visible(dir) {
		return dir
	}
	return info.DockerRootDir
}

// imageConfig returns an image's configuration. Podman reports the health check only through its own API.
func (ec *engineClient) imageConfig(ctx context.Context, name string) (*dockerspec.DockerOCIImageConfig, error) {
	found, err := ec.api.ImageInspect(ctx, name)
	if err != nil {
		return nil, err
	}
	config := cmp.Or(found.Config, &dockerspec.DockerOCIImageConfig{})
	if engine, err := ec.info(ctx); err != nil || !engine.Podman || config.Healthcheck != nil {
		return config, err
	}
	_, text, err := getRaw(ctx, ec.api, "v4.0.0/libpod/images/"+url.PathEscape(found.ID)+"/json")
	if err != nil {
		return nil, err
	}
	var own struct{ Healthcheck *container.HealthConfig }
	err = json.Unmarshal(text, &own)
	config.Healthcheck = own.Healthcheck
	return config, err
}

// currentInfo asks the engine for its description again. Podman is asked only once: its description costs a second of
// processor time, and stays the same.
func (ec *engineClient) currentInfo(ctx context.Context) (Engine, error) {
	if known := ec.cachedInfo(); known != nil && known.Podman {
		return *known, nil
	}
	return ec.fetchInfo(ctx)
}

// describeNode returns the part of the node's description that comes from the engine.
func (ec *engineClient) describeNode(ctx context.Context) (swarm.NodeDescription, error) {
	info, err := ec.currentInfo(ctx)
	if err != nil {
		return swarm.NodeDescription{}, err
	}
	d := swarm.NodeDescription{
		Hostname:  info.Name,
		Platform:  swarm.Platform{Architecture: info.Architecture, OS: info.OSType},
		Resources: swarm.Resources{NanoCPUs: int64(info.NCPU) * 1e9, MemoryBytes: info.MemTotal},
		Engine:    swarm.EngineDescription{EngineVersion: info.ServerVersion, Labels: map[string]string{}},
	}
	for _, l := range info.Labels {
		k, v, _ := strings.Cut(l, "=")
		d.Engine.Labels[k] = v
	}
	d.Resources.GenericResources = info.GenericResources
	d.Engine.Plugins = slices.Concat(ec.plugins(ctx, info.Info), ec.builtinPlugins(info), ec.missingOptions(info))
	return d, nil
}
