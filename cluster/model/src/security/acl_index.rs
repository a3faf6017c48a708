//! All ACLs, ordered by principal and resource. A lookup takes logarithmic time, and a copy shares its memory with the
//! original.

use std::ops::Bound::{Excluded, Included, Unbounded};

use rpds::RedBlackTreeMapSync;

use super::acl::{ANY_NAME, Acl, PatternType, Resource, ResourceType};
use super::principal::Principal;

/// All ACLs, indexed by principal and resource pattern ([`key_of`]). ACLs with the same key differ only in operation,
/// permission and host, and are sorted.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AclIndex {
    by_key: RedBlackTreeMapSync<Vec<u8>, Vec<Acl>>,
    count: usize,
}

/// An ACL's index key: the principal, a zero byte, a letter for the resource type, a letter for the pattern type, and
/// the name. These keys are stored on disk.
pub(super) fn key_of(acl: &Acl) -> Vec<u8> {
    key(&acl.principal, acl.resource_type, acl.pattern_type, &acl.name)
}

fn key(principal: &Principal, resource_type: ResourceType, pattern_type: PatternType, name: &str) -> Vec<u8> {
    let resource = match resource_type {
        ResourceType::Topic => b't',
        ResourceType::Group => b'g',
        ResourceType::Cluster => b'c',
        ResourceType::TransactionalId => b'x',
    };
    let pattern = if pattern_type == PatternType::Literal { b'l' } else { b'p' };
    [principal.name().as_bytes(), &[0, resource, pattern], name.as_bytes()].concat()
}

impl AclIndex {
    /// The number of ACLs.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Whether the index contains exactly this ACL.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.at(&key_of(acl)).contains(acl)
    }

    /// The ACLs after `after`, in a fixed order. If a principal is given, lists only its ACLs.
    pub fn list<'i>(
        &'i self,
        principal: Option<&Principal>,
        after: Option<&'i Acl>,
    ) -> impl Iterator<Item = &'i Acl> + use<'i> {
        let head = principal.map(|it| [it.name().as_bytes(), &[0]].concat()).unwrap_or_default();
        let last = after.map(key_of);
        let start = last.clone().unwrap_or_default().max(head.clone());
        let entries =
            self.by_key.range((Included(start), Unbounded)).take_while(move |(key, _)| key.starts_with(&head));
        entries.flat_map(move |(key, acls)| {
            let after = after.filter(|_| last.as_ref() == Some(key));
            acls.iter().filter(move |acl| after.is_none_or(|after| *acl > after))
        })
    }

    pub(super) fn at(&self, key: &[u8]) -> &[Acl] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&Vec<u8>, &Vec<Acl>)> {
        self.by_key.iter()
    }

    /// Adds or removes an ACL. Returns its key if the index changed.
    pub(super) fn set(&mut self, acl: &Acl, is_present: bool) -> Option<Vec<u8>> {
        let key = key_of(acl);
        let mut acls = self.at(&key).to_vec();
        match (acls.binary_search(acl), is_present) {
            (Err(place), true) => acls.insert(place, acl.clone()),
            (Ok(place), false) => _ = acls.remove(place),
            _ => return None,
        }
        self.replace(key.clone(), acls);
        Some(key)
    }

    pub(super) fn replace(&mut self, key: Vec<u8>, mut acls: Vec<Acl>) {
        self.count = self.count - self.at(&key).len() + acls.len();
        acls.shrink_to_fit();
        if acls.is_empty() {
            self.by_key.remove_mut(&key);
        } else {
            self.by_key.insert_mut(key, acls);
        }
    }

    /// Visits the ACLs of a principal that match a resource.
    pub(super) fn matching<'i>(
        &'i self,
        principal: &Principal,
        resource: Resource<'_>,
        mut visit: impl FnMut(&'i Acl),
    ) {
        if resource.name != ANY_NAME {
            self.at(&key(principal, resource.resource_type, PatternType::Literal, resource.name))
                .iter()
                .for_each(&mut visit);
        }
        self.covering(principal, resource, visit);
    }

    /// Visits a principal's ACLs that apply to every resource whose name starts with `prefix`. For the prefix
    /// `orders.eu`, a prefixed ACL on `orders` is one of them.
    pub(super) fn covering<'i>(&'i self, principal: &Principal, prefix: Resource<'_>, mut visit: impl FnMut(&'i Acl)) {
        self.at(&key(principal, prefix.resource_type, PatternType::Literal, ANY_NAME)).iter().for_each(&mut visit);
        let whole = key(principal, prefix.resource_type, PatternType::Prefixed, prefix.name);
        let head = whole.len() - prefix.name.len();
        let mut end = whole.len();
        // The greatest key not above `whole[..end]` is either its longest stored prefix, or has a common prefix with it
        // that bounds the length of any stored prefix.
        while end > head
            && let Some((key, acls)) =
                self.by_key.range::<[u8], _>((Excluded(&whole[..head]), Included(&whole[..end]))).next_back()
        {
            end = key.iter().zip(&whole[..end]).take_while(|(a, b)| a == b).count();
            if end == key.len() {
                acls.iter().for_each(&mut visit);
                end -= 1;
            }
        }
    }

    /// A principal's ACLs whose resource names start with `prefix`. For the prefix `orders`, an ACL on `orders.eu` is
    /// one of them.
    pub(super) fn below<'i>(
        &'i self,
        principal: &Principal,
        prefix: Resource<'_>,
    ) -> impl Iterator<Item = &'i Acl> + use<'i> {
        let heads = [PatternType::Literal, PatternType::Prefixed]
            .map(|pattern| key(principal, prefix.resource_type, pattern, prefix.name));
        let entries = |head: Vec<u8>| {
            self.by_key.range((Included(head.clone()), Unbounded)).take_while(move |(key, _)| key.starts_with(&head))
        };
        heads.into_iter().flat_map(entries).flat_map(|(_, acls)| acls)
    }
}
