package command

import (
	"fmt"
	"path/filepath"

	"github.com/docker/cli/cli/config"
)

// loginsFile maps the IDs of nodes to the ssh addresses of their machines. It is beside the contexts.
func loginsFile() string { return filepath.Join(config.ContextStoreDir(), "meshswarm-logins.json") }

// LoginOf returns the ssh address at which this computer has last reached a node's machine, or "".
func LoginOf(nodeID string) string { return readTable(loginsFile())[nodeID] }

// RememberLogin saves the ssh address of a node's machine.
func RememberLogin(nodeID, url string) error {
	if err := setInTable(loginsFile(), nodeID, url); err != nil {
		return fmt.Errorf("save the ssh address of the machine: %w", err)
	}
	return nil
}
