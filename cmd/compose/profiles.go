package compose

import "context"

// InactiveServices returns the services that Load leaves out because none of their profiles is enabled: their profiles,
// by their keys. It needs no name for the stack.
func InactiveServices(ctx context.Context, from Source) (map[string][]string, error) {
	l, err := readFiles(from)
	if l == nil {
		return nil, err
	}

	l.Stack = "stack"
	if err := l.merge(ctx); err != nil {
		return nil, err
	}
	profiles := map[string][]string{}
	for key, s := range l.project.DisabledServices {
		profiles[key] = s.Profiles
	}
	return profiles, nil
}
