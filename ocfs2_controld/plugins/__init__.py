"""Services that run beside the controller. core/plugin.py has the interface, and registry.py the list."""
