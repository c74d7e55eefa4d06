"""The database is in the folder `data`, which is a volume."""

DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "data/notes.db"}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["notes"]
ROOT_URLCONF = "notes.urls"
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
