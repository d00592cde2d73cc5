package command

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestExpiryWarning(t *testing.T) {
	now := time.Now()
	for _, quiet := range []time.Time{{}, now.Add(api.ExpiryNotice)} {
		if got := expiryWarning(api.Rights{Name: "ci", Expires: quiet}, now); got != "" {
			t.Errorf("until %v: %s", quiet, got)
		}
	}
	got := expiryWarning(api.Rights{Name: "ci", Expires: now.Add(72 * time.Hour)}, now)
	if !strings.Contains(got, "the access of ci expires in 3 days") {
		t.Error(got)
	}
}
