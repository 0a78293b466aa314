"""The console proxy, which connects browsers to the VNC, SPICE and serial consoles of guests over websockets."""
