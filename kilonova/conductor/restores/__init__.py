"""Notices a database that is older than the hosts, holds back its work, and corrects it from their saved records."""
