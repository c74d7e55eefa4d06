"""POST adds a note, DELETE removes all, and each answer lists them."""

from django.http import HttpRequest, JsonResponse
from django.urls import path

from notes.models import Note


def notes(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        Note.objects.create(text=request.body.decode())
    if request.method == "DELETE":
        Note.objects.all().delete()
    return JsonResponse({"notes": list(Note.objects.values())})


urlpatterns = [path("", notes)]
