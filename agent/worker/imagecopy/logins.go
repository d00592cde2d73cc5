package imagecopy

import (
	"context"
	"maps"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
)

// A login is tried when a service gets it, and then after these pauses, which cover the lives of CI jobs' tokens. After
// that, only the login of a private image is tried again, after each loginRecheck until it is refused.
var loginPauses = []time.Duration{15 * time.Minute, time.Hour, 4 * time.Hour, 16 * time.Hour}

const loginRecheck = 24 * time.Hour

// Logins checks the registry logins of services, and secures the images that need them. The logins of CI jobs expire
// within minutes or hours, and after that nodes can only copy an image that a manager knows. So the leader pulls such
// an image at once, and SecondNodes copies it to a second node. Each manager has one Logins.
type Logins struct {
	Exchange *Exchange
	// Ask asks an image's registry. Its error is ErrUnauthenticated if the login is refused.
	Ask func(ctx context.Context, name, auth string) error
	// Pull gets an image into this node's engine.
	Pull func(ctx context.Context, name, auth string) error

	mu    sync.Mutex
	tried map[Login]*loginState
}

// Login is the name of an image with the login of a service for it.
type Login struct{ Name, Auth string }

type loginState struct {
	due     time.Time // zero while it is tried, and after the last try
	tries   int
	public  bool // the registry has the image without a login, too
	refusal string
}

// Check tries the logins that are new or due, each in a goroutine that it starts with run.
func (l *Logins) Check(ctx context.Context, logins map[Login]bool, leader bool, now time.Time, run func(func())) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tried == nil {
		l.tried = map[Login]*loginState{}
	}
	maps.DeleteFunc(l.tried, func(login Login, _ *loginState) bool { return !logins[login] })
	for login := range logins {
		s := l.tried[login]
		if s == nil {
			s = &loginState{due: now}
			l.tried[login] = s
		}
		if was := *s; !s.due.IsZero() && !s.due.After(now) {
			s.due = time.Time{}
			run(func() {
				next := l.try(ctx, login, was, leader, now)
				l.mu.Lock()
				defer l.mu.Unlock()
				*s = next
			})
		}
	}
}

func (l *Logins) try(ctx context.Context, login Login, s loginState, leader bool, now time.Time) loginState {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	s.due = time.Time{}
	if s.tries < len(loginPauses) {
		s.due = now.Add(loginPauses[s.tries])
	}
	s.tries++
	switch err := l.Ask(ctx, login.Name, login.Auth); {
	case cerrdefs.IsUnauthorized(err):
		s.refusal = err.Error()
		return s
	case err == nil:
		s.refusal = ""
		s.public = s.public || l.Ask(ctx, login.Name, "") == nil
	case cerrdefs.IsNotFound(err), cerrdefs.IsPermissionDenied(err):
		return s // it was built here
	}
	if s.due.IsZero() && !s.public {
		s.due = now.Add(loginRecheck)
	}

	if !leader || s.public {
		return s
	}
	if _, err := l.Exchange.Describe(ctx, login.Name); err != nil {
		if err := l.Pull(ctx, login.Name, login.Auth); err != nil && ctx.Err() == nil {
			l.Exchange.log.Warn("keep a copy of an image that needs a login", "image", login.Name, "err", err)
		}
	}
	return s
}

// Needed reports whether an image has a login, and is not known to be public.
func (l *Logins) Needed(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for login, s := range l.tried {
		if login.Name == name && !s.public {
			return true
		}
	}
	return false
}

// Refusal returns the registry's error message if it has refused a login, or "".
func (l *Logins) Refusal(login Login) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.tried[login]; s != nil {
		return s.refusal
	}
	return ""
}
