"""A Django API with 26 tickets in pages of five. It keeps what is PUT under /copies/ as files in its directory."""
import json
from pathlib import Path

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.urls import path

settings.configure(
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
    ALLOWED_HOSTS=["127.0.0.1"],
    REST_FRAMEWORK={
        "DEFAULT_PAGINATION_CLASS": "rest_framework.pagination.PageNumberPagination",
        "PAGE_SIZE": 5,
        "DEFAULT_AUTHENTICATION_CLASSES": [],
        "UNAUTHENTICATED_USER": None,
    },
)
application = get_wsgi_application()

# These read the settings when they are imported.
from rest_framework import generics, response, serializers, views


class Ticket(serializers.Serializer):
    id = serializers.IntegerField()
    title = serializers.CharField()


class Tickets(generics.ListAPIView):
    serializer_class = Ticket
    queryset = [{"id": number, "title": f"Ticket {number}"} for number in range(1, 27)]


class Copy(views.APIView):
    def put(self, request, number):
        Path(f"copy-{number}.json").write_text(json.dumps(request.data))
        return response.Response(request.data)


urlpatterns = [path("api/tickets/", Tickets.as_view()), path("api/copies/<int:number>/", Copy.as_view())]
