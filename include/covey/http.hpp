// An HTTP/1.1 server for functions, actors and services. Link covey::http.
#pragma once

#include <covey/http/inference.hpp>
#include <covey/http/ingress.hpp>
#include <covey/http/routes.hpp>
#include <covey/http/server.hpp>

#ifndef COVEY_COMPILED
#include <covey/http/impl/access.ipp>
#include <covey/http/impl/binding.ipp>
#include <covey/http/impl/connection.ipp>
#include <covey/http/impl/content_coding.ipp>
#include <covey/http/impl/form_data.ipp>
#include <covey/http/impl/inference.ipp>
#include <covey/http/impl/ingress.ipp>
#include <covey/http/impl/message.ipp>
#include <covey/http/impl/openapi.ipp>
#include <covey/http/impl/parser.ipp>
#include <covey/http/impl/protocol.ipp>
#include <covey/http/impl/routes.ipp>
#include <covey/http/impl/server.ipp>
#endif
