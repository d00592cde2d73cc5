package access

import (
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/internal/usertime"
)

// expiry is the value of --expiry: a duration, which may be in days.
type expiry time.Duration

func (e *expiry) Set(text string) error {
	d, err := usertime.ParseAge(text)
	if err != nil {
		return errors.New("write a time such as 12h or 90d")
	}
	*e = expiry(d)
	return nil
}

func (e *expiry) String() string {
	if *e == 0 {
		return ""
	}
	return time.Duration(*e).String()
}

func (*expiry) Type() string { return "duration" }
