package control

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func TestRollbackKeepsProtections(t *testing.T) {
	const (
		one, two = "version=1 ", "version=2 "
		list     = egress.Label + "=none "
		address  = state.LabelPublish + "8080/tcp=127.0.0.1 "
		copies   = state.LabelVolumeCopies + "=1 "
		unnamed  = state.LabelKeepUnnamed + "=true "
		consent  = state.LabelAllowRemoval + "=egress "
	)
	for name, c := range map[string]struct{ previous, present, want, warning, refusal string }{
		"an egress list":  {previous: one, present: two + list, want: one + list, warning: "its egress list"},
		"a bound address": {previous: one, present: two + address, want: one + address, warning: "its bound addresses"},
		"copies":          {previous: one, present: two + copies, want: one + copies, warning: "its replication"},
		"unnamed volumes": {previous: one, present: two + unnamed, want: one + unnamed},
		"an earlier list": {previous: list, present: egress.Label + "=public", want: list},
		"a removed list":  {previous: list, want: list},
		"a new site":      {previous: one, present: one + state.LabelWeb + "=a.test:80", want: one},
		"nothing else":    {previous: one, present: one + list, refusal: "--label-rm " + egress.Label + " db`"},
		"an earlier consent": {
			previous: consent, present: list, want: consent + list, warning: "its egress list",
		},
		"a contradiction": {previous: state.LabelVolumeWait + "=1m", present: copies, refusal: "(replication)"},
	} {
		t.Run(name, func(t *testing.T) {
			spec := stackService(c.previous).Spec
			warnings, err := keepInRollback(&spec, &stackService(c.present).Spec)
			wantRefusal(t, "the rollback", err, c.refusal)
			if err != nil {
				return
			}

			if d := cmp.Diff(stackService(c.want).Spec.Labels, spec.Labels); d != "" {
				t.Errorf("the labels (-want +got):\n%s", d)
			}
			got := strings.Join(warnings, "\n")
			if (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
				t.Errorf("the warnings are %q, want %q", got, c.warning)
			}
		})
	}
}
