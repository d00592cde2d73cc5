package command

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"

	"github.com/meshswarm/meshswarm/agent/access"
)

// ContextEnv is the docker command's variable with the name of a context.
const ContextEnv = "DOCKER_CONTEXT"

// ContextName returns the docker context to use, "" if there is none. Most contexts name an engine, and are selected
// for the docker command's sake. So the current one is never used, and that of the environment only if it was made
// from an access file.
func (p *Program) ContextName() string {
	if p.Context == "default" { // the docker command's word for none
		return ""
	}
	name := os.Getenv(ContextEnv)
	if p.Context != "" || name == "" || p.Host != "" || os.Getenv(HostEnv) != "" {
		return p.Context
	}
	if c, err := ReadContext(name); err != nil || len(c.Metadata.Managers) == 0 {
		return ""
	}
	return name
}

// ContextStore is where the docker command keeps its contexts.
func ContextStore() *store.ContextStore {
	return store.New(config.ContextStoreDir(), store.NewConfig(nil))
}

// ReadContext reads a docker context.
func ReadContext(name string) (c access.Context, err error) {
	meta, err := ContextStore().GetMetadata(name)
	if errdefs.IsNotFound(err) {
		return c, fmt.Errorf("there is no docker context %q: see `docker context ls`", name)
	}
	var text []byte
	if err == nil {
		text, err = json.Marshal(meta)
	}
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read docker context %q: %w", name, err)
	}
	return c, nil
}

// contextEndpoint returns the node of a docker context.
func contextEndpoint(name string) (endpoint, error) {
	c, err := ReadContext(name)
	if err != nil {
		return endpoint{}, err
	}
	at := c.Endpoints[access.DockerEndpoint]
	addr, tcp := strings.CutPrefix(at.Host, "tcp://")
	if !tcp {
		return hostEndpoint(at.Host)
	}
	var pems [3][]byte
	for i, file := range []string{"ca.pem", "cert.pem", "key.pem"} {
		pems[i], err = ContextStore().GetTLSData(name, access.DockerEndpoint, file)
		if err != nil && !errdefs.IsNotFound(err) {
			return endpoint{}, fmt.Errorf("read docker context %q: %w", name, err)
		}
	}
	if pems[1] == nil {
		return endpoint{}, fmt.Errorf("docker context %q has no certificate, and a node serves nobody over TCP "+
			"without one: see `meshswarm access add --help`", name)
	}
	secure, err := access.ClientTLS(pems[0], pems[1], pems[2])
	if err != nil {
		return endpoint{}, fmt.Errorf("read docker context %q: %w", name, err)
	}
	secure.InsecureSkipVerify = at.SkipTLSVerify
	return tlsEndpoint(addr, secure), nil
}
