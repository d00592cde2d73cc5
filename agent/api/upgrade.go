package api

import (
	"fmt"
	"time"
)

// Defaults and limits of an Upgrade.
const (
	DefaultUpgradeTimeout = 30 * time.Second
	MinUpgradeTimeout     = 3 * time.Second
	MaxUpgradeTimeout     = 4 * time.Minute
	DefaultDrainTimeout   = time.Hour
)

// Program describes the program of a node.
type Program struct {
	Version string `json:"Version"`
	// Arch is the architecture, as Go names it.
	Arch   string `json:"Arch"`
	SHA256 string `json:"SHA256"`
	// Upgrading is true from the request until the outcome. Failure is why the last upgrade has failed, if it has.
	Upgrading bool   `json:"Upgrading,omitempty"`
	Failure   string `json:"Failure,omitempty"`
	// Draining is true while an earlier agent still has connections.
	Draining bool `json:"Draining,omitempty"`

	// Path is the installed file, and InstalledSHA256 its sum; empty if the file is gone.
	Path            string `json:"Path,omitempty"`
	InstalledSHA256 string `json:"InstalledSHA256,omitempty"`
	// NotReady is why the node cannot be upgraded at all now, NotReplaceable why the installed file cannot be replaced,
	// and NotReloadable why the node cannot change to that file. All say what to do.
	NotReady       string `json:"NotReady,omitempty"`
	NotReplaceable string `json:"NotReplaceable,omitempty"`
	NotReloadable  string `json:"NotReloadable,omitempty"`
}

// Upgrade is a request to change to another program.
type Upgrade struct {
	// SHA256 is the program's; empty means the installed one.
	SHA256 string
	// Timeout is how long the new agent may take to become healthy, DrainTimeout how long the old one keeps its
	// connections after that.
	Timeout, DrainTimeout time.Duration
}

// Check returns an error if a time is out of its range.
func (u Upgrade) Check() error {
	switch {
	case u.Timeout < MinUpgradeTimeout || u.Timeout > MaxUpgradeTimeout:
		return fmt.Errorf("--timeout %s: write a time from %s to %s", u.Timeout, MinUpgradeTimeout, MaxUpgradeTimeout)
	case u.DrainTimeout < 0:
		return fmt.Errorf("--drain-timeout %s: write a time that is not negative", u.DrainTimeout)
	}
	return nil
}
