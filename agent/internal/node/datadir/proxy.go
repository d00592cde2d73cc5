package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/secrets/durable"
)

// proxyVariables are those that a member keeps in HTTPProxy.
var proxyVariables = []string{"HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"}

// CarryProxy takes the HTTP proxy of a node that waits for a swarm from one start to the next, because such a node
// moves into its systemd unit before it joins. If the environment sets a proxy, that is recorded. Otherwise the
// recorded one is put into the environment. The file is not sealed: the node has no key yet.
func CarryProxy(dir string) error {
	path := filepath.Join(dir, EarlyProxy)
	var entries []string
	isSet := false
	for _, name := range proxyVariables {
		if value, ok := os.LookupEnv(name); ok {
			entries = append(entries, name+"="+value)
			isSet = isSet || strings.EqualFold(name, "HTTPS_PROXY")
		}
	}
	if isSet {
		return durable.WriteFile(path, []byte(strings.Join(entries, "\x00")))
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for entry := range strings.SplitSeq(string(text), "\x00") {
		if name, value, ok := strings.Cut(entry, "="); ok {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}
