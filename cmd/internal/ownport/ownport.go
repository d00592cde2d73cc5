// Package ownport opens local ports that serve only the account of the command. Whatever a client does through such a
// port happens with that user's access to the swarm, and in their name.
//
// Only Linux says who owns a socket. Elsewhere, every account is served.
package ownport

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
)

// Listen is net.Listen for TCP. On a loopback address, the listener closes the connections of other accounts, and says
// so on log, once for each. Any other address is meant to be shared.
func Listen(network, address string, log io.Writer) (net.Listener, error) {
	ln, err := net.Listen(network, address)
	if err != nil || !ln.Addr().(*net.TCPAddr).IP.IsLoopback() {
		return ln, err
	}
	return &listener{Listener: ln, accounts: ownAccounts(os.Geteuid(), os.Getenv("SUDO_UID")), log: log}, nil
}

// ownAccounts returns the user IDs that a command serves. Root could take the command's access anyway, and a command
// under sudo also belongs to the account that ran sudo.
func ownAccounts(self int, sudoUID string) []int {
	accounts := []int{self, 0}
	if caller, err := strconv.Atoi(sudoUID); err == nil && self == 0 {
		accounts = append(accounts, caller)
	}
	return accounts
}

type listener struct {
	net.Listener
	accounts []int
	log      io.Writer
	printed  sync.Map // by message
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		refusal := l.check(c)
		if refusal == nil {
			return c, nil
		}

		if _, again := l.printed.LoadOrStore(refusal.Error(), true); !again {
			fmt.Fprintf(l.log, "%s refused a client: %v\n", l.Addr(), refusal)
		}
		c.Close()
	}
}

// check returns why a connection is not served.
func (l *listener) check(c net.Conn) error {
	uid, err := clientOwner(c)
	switch {
	case err != nil:
		return err
	case !slices.Contains(l.accounts, uid):
		return fmt.Errorf("it runs as user %d: run it under the same account as this command", uid)
	}
	return nil
}
