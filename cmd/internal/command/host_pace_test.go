package command

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestPacedLoginsPassUFW(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var p Program
		logIn := func(host string) time.Time {
			if err := p.AwaitLoginTurn(t.Context(), host); err != nil {
				t.Fatal(err)
			}
			return time.Now()
		}

		began := time.Now()
		for range 10 {
			if at := logIn("ssh://server"); at.After(began) {
				t.Fatalf("a login without a pace has waited for %v", at.Sub(began))
			}
		}

		p.PaceLogins()
		var times []time.Time
		for range 10 {
			times = append(times, logIn("ssh://ada@server"), logIn("ssh://root@server/run/meshswarm.sock"))
		}
		for i, sixth := range times[5:] {
			if span := sixth.Sub(times[i]); span <= 30*time.Second {
				t.Errorf("six logins to one machine took %v, want more than 30 s", span)
			}
		}

		if last := time.Now(); logIn("ssh://ada@other").After(last) {
			t.Error("the login to another machine has waited")
		}
	})
}
