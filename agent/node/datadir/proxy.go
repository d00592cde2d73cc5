package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
)

// proxyVariables are those that a member keeps in HTTPProxy.
var proxyVariables = []string{"HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"}

// CarryProxy takes the HTTP proxy of a node that waits for a swarm from one start to the next, because such a node
// moves into its systemd unit before it joins. If the environment sets a proxy, and this start only waits, that
// proxy is recorded. Otherwise the recorded one is put into the environment, until a member has stored its own.
//
// The node has no storage key yet, so the record is sealed with a key of its own. Like the storage key of a node that
// is not locked, that key is in the data directory.
func CarryProxy(dir string, onlyWaits bool) error {
	variables, isSet := map[string]string{}, false
	for _, name := range proxyVariables {
		if value, ok := os.LookupEnv(name); ok {
			variables[name] = value
			isSet = isSet || strings.EqualFold(name, "HTTPS_PROXY")
		}
	}
	if isSet && onlyWaits {
		return saveEarlyProxy(dir, variables)
	}
	if _, err := os.Stat(filepath.Join(dir, HTTPProxy)); isSet || err == nil {
		return nil
	}
	variables, err := loadEarlyProxy(dir)
	if err != nil {
		return fmt.Errorf("%w: start with HTTPS_PROXY set, or empty for none", err)
	}
	for name, value := range variables {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}

// DropEarlyProxy deletes what CarryProxy has recorded. A member keeps its proxy under its storage key, which the
// swarm's unlock key may protect.
func DropEarlyProxy(dir string) error {
	if err := os.RemoveAll(filepath.Join(dir, earlyProxy)); err != nil { // the record never outlasts its key
		return err
	}
	return os.RemoveAll(filepath.Join(dir, earlyProxyKey))
}

func saveEarlyProxy(dir string, variables map[string]string) error {
	seal, err := earlySealer(dir)
	if err != nil { // there is no key yet, or it is damaged
		seal, err = newEarlySealer(dir)
	}
	if err != nil {
		return err
	}
	return sealedfile.Save(dir, earlyProxy, seal, variables)
}

func loadEarlyProxy(dir string) (map[string]string, error) {
	if _, err := os.Stat(filepath.Join(dir, earlyProxy)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	seal, err := earlySealer(dir)
	if err != nil {
		return nil, err
	}
	return sealedfile.Load[map[string]string](dir, earlyProxy, seal)
}

func earlySealer(dir string) (*secrets.Sealer, error) {
	key, err := os.ReadFile(filepath.Join(dir, earlyProxyKey))
	if err != nil {
		return nil, err
	}
	return secrets.NewSealer(key)
}

func newEarlySealer(dir string) (*secrets.Sealer, error) {
	key, err := secrets.NewSealKey()
	if err != nil {
		return nil, err
	}
	if err := durable.WriteFile(filepath.Join(dir, earlyProxyKey), key); err != nil {
		return nil, err
	}
	return secrets.NewSealer(key)
}
