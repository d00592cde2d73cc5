package scope

import (
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestWithStack(t *testing.T) {
	for name, want := range map[string]string{
		"shop_key": "shop", "shop_api_key": "shop", "preview-1_key": "preview-1", "key": "",
		"preview-1_api_key": "", // it could also be the key of preview-1_api
	} {
		if got := WithStack(shop, name, nil)[state.LabelStack]; got != want {
			t.Errorf("%s is in stack %q", name, got)
		}
	}
	if got := WithStack(shop, "shop_key", named("", "blog").Labels); got[state.LabelStack] != "blog" {
		t.Errorf("the given label became %v", got)
	}
	if got := WithStack(nil, "shop_key", nil); got != nil {
		t.Errorf("an admin's object got %v", got)
	}
}
