"""`manage.py makemigrations` writes its files here."""
