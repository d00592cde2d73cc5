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

// readTable reads a file with a map of texts. The map is empty if the file cannot be read: the login then says what it
// lacks.
func readTable(file string) map[string]string {
	var table map[string]string
	if text, _ := os.ReadFile(file); json.Unmarshal(text, &table) != nil || table == nil {
		return map[string]string{}
	}
	return table
}

// setInTable changes one entry of such a file; "" deletes it.
func setInTable(file, key, value string) error {
	table := readTable(file)
	if table[key] == value {
		return nil
	}
	table[key] = value
	if value == "" {
		delete(table, key)
	}

	text, err := json.Marshal(table)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return atomicwriter.WriteFile(file, text, 0o644)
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
	if err := setInTable(keysFile(), SSHAccount(host), path); err != nil {
		return fmt.Errorf("save the path of the key: %w", err)
	}
	return nil
}
