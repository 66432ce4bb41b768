"""What the page on Proxmox VE promises, on a real kernel."""
