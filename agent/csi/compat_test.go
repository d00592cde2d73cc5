package csi

import "testing"

// A program for version 0.1 can still list and describe the plugins.
func TestOldNames(t *testing.T) {
	f := &Finder{Dir: newWorld(t).dirs["n1"]}
	plugins, err := f.Plugins(t.Context())
	if err != nil || len(plugins) != 1 || plugins[0].Name != "disk" {
		t.Errorf("%+v, %v", plugins, err)
	}
	if got := f.Describe(t.Context()); len(got) != 1 || got[0].NodeID != "host-n1" {
		t.Errorf("the description is %+v", got)
	}
}
