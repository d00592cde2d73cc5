package service

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestEnvironment(t *testing.T) {
	o := newServiceOptions()
	for _, v := range []string{"A=1", "B=2", "A=3", "AB=4"} {
		if err := o.env.Set(v); err != nil {
			t.Fatal(err)
		}
	}
	got, err := o.environment()
	if diff := cmp.Diff([]string{"B=2", "A=3", "AB=4"}, got); diff != "" || err != nil {
		t.Error(diff, err)
	}
}
