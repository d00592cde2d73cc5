package enroll

import (
	"context"
	"errors"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// Machine is one that `node reboot` logs in to, once for each request.
type Machine struct {
	*command.Program
	// URL is its ssh address. Key, the file of a private key, and DataDir may be empty.
	URL, Key, DataDir string

	password string
}

// Maintain sends a request. It asks the user for sudo's password if that is needed, and keeps it for later requests.
func (m *Machine) Maintain(ctx context.Context, r Maintenance) (Result, error) {
	if err := m.AwaitLoginTurn(ctx, m.URL); err != nil {
		return Result{}, err
	}

	l, err := logIn(ctx, m.URL, m.Key, rebootScript)
	if err != nil {
		return Result{}, err
	}
	defer l.close()
	if l.installed == "" {
		return Result{}, errors.New("meshswarm is not installed there")
	}
	if err := l.start(ctx, executable{sum: l.installed}); err != nil {
		return Result{}, err
	}

	r.DataDir = m.DataDir
	for try := 0; ; try++ {
		if r.Sudo {
			r.Password = m.password
		}
		hasBegun := false
		result, err := l.request(r, func(string) { hasBegun = true })

		switch {
		case result.Error != "" && (!result.AskPassword || !m.Attended() || try == passwordTries):
			return result, errors.New(result.Error)
		case r.Reboot && hasBegun: // the reboot may have ended the login
			return result, nil
		case err != nil, !result.AskPassword:
			return result, err
		}
		if m.password, err = m.ReadSecret(ctx, "Password for sudo on "+m.URL+": "); err != nil {
			return result, err
		}
	}
}
