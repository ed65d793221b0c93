// Package kubecmd has the commands for Kubernetes objects.
package kubecmd
