package command

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/moby/sys/atomicwriter"
)

// keysFile is the file that maps ssh accounts to the paths of the private keys that users have named. It is beside the
// contexts.
func keysFile() string { return filepath.Join(config.ContextStoreDir(), "meshswarm-keys.json") }

// readKeys returns no keys if the file cannot be read: the login then says that it lacks one.
func readKeys() map[string]string {
	var keys map[string]string
	if text, _ := os.ReadFile(keysFile()); json.Unmarshal(text, &keys) != nil || keys == nil {
		return map[string]string{}
	}
	return keys
}

// SSHAccount returns an ssh address without the path of its socket.
func SSHAccount(host string) string {
	if spec, err := ParseSSH(host); err == nil {
		return strings.TrimSuffix(host, spec.Path)
	}
	return host
}

// RememberKey makes all later logins at an ssh address use the private key at an absolute path; "" forgets the key.
func RememberKey(host, path string) error {
	keys, account := readKeys(), SSHAccount(host)
	if keys[account] == path {
		return nil
	}
	keys[account] = path
	if path == "" {
		delete(keys, account)
	}
	text, err := json.Marshal(keys)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(keysFile()), 0o755)
	}
	if err == nil {
		err = atomicwriter.WriteFile(keysFile(), text, 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the path of the key: %w", err)
	}
	return nil
}
