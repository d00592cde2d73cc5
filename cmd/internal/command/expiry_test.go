package command

import (
	"strings"
	"testing"
	"time"

	ownapi "github.com/meshswarm/meshswarm/agent/api"
)

func TestExpiryWarning(t *testing.T) {
	now := time.Now()
	for _, quiet := range []time.Time{{}, now.Add(ownapi.ExpiryNotice)} {
		if got := expiryWarning(ownapi.Rights{Name: "ci", Expires: quiet}, now); got != "" {
			t.Errorf("until %v: %s", quiet, got)
		}
	}
	got := expiryWarning(ownapi.Rights{Name: "ci", Expires: now.Add(72 * time.Hour)}, now)
	if !strings.Contains(got, "the access of ci expires in 3 days") {
		t.Error(got)
	}
}
