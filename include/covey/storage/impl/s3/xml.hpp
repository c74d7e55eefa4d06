// Reads the XML of S3's responses with expat.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/storage/impl/s3/shared_library.hpp>

#include <expat.h>

#include <map>
#include <memory>
#include <new>
#include <string>
#include <vector>

namespace covey::storage::detail::s3 {

class expat : shared_library {
public:
    static const expat& get() {
        static const expat instance;
        return instance;
    }

    COVEY_LOADED_FUNCTION(create, XML_ParserCreate);
    COVEY_LOADED_FUNCTION(destroy, XML_ParserFree);
    COVEY_LOADED_FUNCTION(set_context, XML_SetUserData);
    COVEY_LOADED_FUNCTION(on_elements, XML_SetElementHandler);
    COVEY_LOADED_FUNCTION(on_text, XML_SetCharacterDataHandler);
    COVEY_LOADED_FUNCTION(on_doctype, XML_SetStartDoctypeDeclHandler);
    COVEY_LOADED_FUNCTION(parse, XML_Parse);
    COVEY_LOADED_FUNCTION(stop, XML_StopParser);

private:
    expat() : shared_library("libexpat.so.1", "expat (Debian: libexpat1)") {}
};

/// The texts of a document's elements by path, such as "/Error/Code". A document that is malformed, is nested deeply or has a document
/// type, which could define entities, has no elements.
class xml_document {
public:
    explicit xml_document(bytes_view text) : m_parser(expat::get().create(nullptr), expat::get().destroy) {
        if (m_parser == nullptr) throw std::bad_alloc();
        expat::get().set_context(m_parser.get(), this);
        expat::get().on_elements(m_parser.get(), &on_start, &on_end);
        expat::get().on_text(m_parser.get(), &on_text);
        expat::get().on_doctype(m_parser.get(), &on_doctype);
        if (text.empty() || text.size() > std::size_t{1} << 30) return;
        const auto* const data = reinterpret_cast<const char*>(text.data());
        if (expat::get().parse(m_parser.get(), data, static_cast<int>(text.size()), 1) != XML_STATUS_OK) m_texts.clear();
    }

    std::vector<std::string> all(const std::string& path) const {
        const auto found = m_texts.find(path);
        return found == m_texts.end() ? std::vector<std::string>() : found->second;
    }
    std::string first(const std::string& path) const {
        const auto found = m_texts.find(path);
        return found == m_texts.end() ? std::string() : found->second.front();
    }

private:
    static void on_start(void* context, const XML_Char* name, const XML_Char**) {
        auto& self = *static_cast<xml_document*>(context);
        self.m_path.append("/").append(name);
        self.m_text.clear();
        if (self.m_path.size() > 256) expat::get().stop(self.m_parser.get(), XML_FALSE);
    }
    static void on_end(void* context, const XML_Char*) {
        auto& self = *static_cast<xml_document*>(context);
        self.m_texts[self.m_path].push_back(self.m_text);
        self.m_text.clear();
        self.m_path.erase(self.m_path.rfind('/'));
    }
    static void on_text(void* context, const XML_Char* text, int size) {
        static_cast<xml_document*>(context)->m_text.append(text, static_cast<std::size_t>(size));
    }
    static void on_doctype(void* context, const XML_Char*, const XML_Char*, const XML_Char*, int) {
        expat::get().stop(static_cast<xml_document*>(context)->m_parser.get(), XML_FALSE);
    }

    std::unique_ptr<XML_ParserStruct, void (*)(XML_Parser)> m_parser;
    std::string m_path, m_text;
    std::map<std::string, std::vector<std::string>> m_texts;
};

}  // namespace covey::storage::detail::s3
