// Package account identifies the account of this process, even if it is not in /etc/passwd, as with LDAP. A static
// program reads only that file.
package account

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"
)

// lookupTimeout limits the wait for a directory server.
const lookupTimeout = 3 * time.Second

// Current returns the account with its Uid and Username. If nothing knows its name, that is its ID.
var Current = sync.OnceValue(func() *user.User {
	if me, err := user.Current(); err == nil {
		return me
	}
	return ask(os.Getuid())
})

// ask lets the machine's own `id` look an account up, which uses all sources of nsswitch.conf.
func ask(uid int) *user.User {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	id := strconv.Itoa(uid)
	name, _ := exec.CommandContext(ctx, "id", "-un", id).Output()
	return &user.User{Uid: id, Username: cmp.Or(strings.TrimSpace(string(name)), id)}
}
