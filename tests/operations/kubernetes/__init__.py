"""The Helm chart: its rendered objects, and at night its pods under the control plane of Kubernetes."""
