package filesystem

import "path/filepath"

// Resolve follows the links in a path, as far as it exists and this account can see it.
func Resolve(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if above := filepath.Dir(path); above != path {
		return filepath.Join(Resolve(above), filepath.Base(path))
	}
	return path
}
