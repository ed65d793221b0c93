// Package past reads keys and Kubernetes objects at restore points, and compares them with each other or with
// the running cluster. It restores nothing, and knows no flags.
package past
