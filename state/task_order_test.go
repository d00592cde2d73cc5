package state

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestOrderOf(t *testing.T) {
	db := Condition{Service: "db", Is: ConditionHealthy}
	migrate := Condition{Service: "migrate", Is: ConditionCompleted}
	optionalWeb := Condition{Service: "web", Is: ConditionStarted, Optional: true}
	history := []*Deploy{{Run: &DeployRun{Listed: []ListedService{
		{Name: "db"},
		{Name: "migrate", After: []Condition{db}},
		{Name: "web", After: []Condition{migrate}},
		{Name: "proxy", After: []Condition{optionalWeb}},
	}}}}

	optional := func(c Condition) Condition {
		c.Optional = true
		return c
	}
	for service, want := range map[string]TaskOrder{
		"db":    {Dependents: []string{"migrate", "proxy", "web"}},
		"web":   {Needs: []Condition{migrate, db}, Dependents: []string{"proxy"}},
		"proxy": {Needs: []Condition{optionalWeb, optional(migrate), optional(db)}},
		"other": {},
	} {
		if diff := cmp.Diff(want, OrderOf(history, service)); diff != "" {
			t.Errorf("the order of %s (-want +got):\n%s", service, diff)
		}
	}
}
